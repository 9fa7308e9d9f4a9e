/** Users, roles and permissions in the store's state machine. */
import fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { utf8Encode as bytes } from '../../src/base/bytes.ts'
import {
  type AccessChange,
  anonymous,
  clusterMember,
  contains,
  decodeStoreResult,
  defaultRange,
  encodeStoreRequest,
  type KeyRange,
  keysWithPrefix,
  type Operation,
  type Permission,
  type Principal,
  PrincipalPrefix,
  type PutRequest,
  type StoreCommand,
  StoreMachine,
} from '../../src/store/machine/index.ts'

const app: Principal = { kind: 'user', name: 'app', passwordRevision: 0 }
const enable: AccessChange = { action: 'enable', secret: 's'.repeat(32) }
const below = (prefix: string): KeyRange => keysWithPrefix(bytes(prefix))

function put(key: string, more: Partial<PutRequest> = {}): PutRequest {
  return {
    kind: 'put',
    key: bytes(key),
    value: bytes(''),
    leaseId: 0n,
    withPrevious: false,
    ...more,
  }
}

/** Returns the code of an error, the outcomes of a batch, or `ok`. */
function apply(machine: StoreMachine, by: Principal, command: StoreCommand): unknown {
  const entry = new PrincipalPrefix(by).before(encodeStoreRequest(command))
  const result = decodeStoreResult(machine.apply(entry, { term: 1, index: 1 }))
  if (result?.kind === 'batch') return result.outcomes
  return result?.kind === 'error' ? result.code : result && 'ok'
}

function change(machine: StoreMachine, change: AccessChange): unknown {
  return apply(machine, clusterMember, { kind: 'access', change })
}

/** By default, `app` may read the keys with `r`, write those with `w`, and do both with `b`. */
function guarded(
  permissions: readonly Permission[] = [
    { type: 'read', keys: below('r') },
    { type: 'write', keys: below('w') },
    { type: 'readWrite', keys: below('b') },
  ],
): StoreMachine {
  const machine = new StoreMachine({ blockUnits: 1024, leafKeys: 8 })
  machine.features.activate(machine.features.known)
  change(machine, { action: 'addRole', role: 'app' })
  for (const user of ['root', 'app']) {
    change(machine, { action: 'addUser', user, passwordHash: 'hash' })
    change(machine, { action: 'grantRole', user, role: user })
  }
  for (const one of permissions) change(machine, { action: 'grantPermission', role: 'app', ...one })
  expect(change(machine, enable)).toBe('ok')
  return machine
}

function unused(operation: Operation): Operation {
  return { kind: 'transaction', conditions: [], success: [], failure: [operation] }
}

describe('a user', () => {
  const operations: readonly [string, string, (key: string) => Operation][] = [
    ['a range', 'rb', (key) => ({ ...defaultRange, keys: below(key) })],
    ['a put', 'wb', put],
    ['a put with the previous value', 'b', (key) => put(key, { withPrevious: true })],
    ['a deletion', 'wb', (key) => ({ kind: 'delete', keys: below(key), withPrevious: false })],
    [
      'a deletion with values',
      'b',
      (key) => ({ kind: 'delete', keys: below(key), withPrevious: true }),
    ],
    [
      'a condition',
      'rb',
      (key) => ({
        kind: 'transaction',
        success: [],
        failure: [],
        conditions: [{ keys: below(key), comparison: 'equal', target: 'version', operand: 0 }],
      }),
    ],
  ]

  test.each(operations)('needs permissions for %s, in any branch', (_, allowed, operationOf) => {
    const machine = guarded()
    for (const key of 'rwbc') {
      const outcome = allowed.includes(key) ? 'ok' : 'permissionDenied'
      expect(apply(machine, app, operationOf(key))).toBe(outcome)
      expect(apply(machine, app, unused(unused(operationOf(key))))).toBe(outcome)
      expect(apply(machine, anonymous, operationOf(key))).toBe('userEmpty')
    }
  })

  test('is checked for each put of a batch', () => {
    const batch = { kind: 'batch', puts: [put('w'), put('r'), put('b')] } as const
    expect(apply(guarded(), app, batch)).toEqual([2, 'permissionDenied', 3])
  })

  test('is checked once for each lease of a batch or a transaction', () => {
    const machine = guarded()
    for (const [leaseId, key] of [
      [1n, 'b-leased'],
      [2n, 'other'],
    ] as const) {
      apply(machine, clusterMember, { kind: 'grantLease', leaseId, ttlSeconds: 9 })
      apply(machine, clusterMember, put(key, { leaseId }))
    }
    // The keys of a lease are in a set.
    const iterate = vi.spyOn(Set.prototype, Symbol.iterator)
    onTestFinished(() => iterate.mockRestore())
    const checksOf = (key: string) =>
      iterate.mock.contexts.filter((keys) => (keys as Set<string>).has(key)).length
    const [own, foreign] = [put('b', { leaseId: 1n }), put('b', { leaseId: 2n })]
    const outcomes = apply(machine, app, { kind: 'batch', puts: [own, foreign, own, foreign] })
    expect(outcomes).toEqual([4, 'permissionDenied', 5, 'permissionDenied'])
    expect([checksOf('b-leased'), checksOf('other')]).toEqual([1, 1])
    const branches = { success: [own], failure: [unused(own)] }
    expect(apply(machine, app, { kind: 'transaction', conditions: [], ...branches })).toBe('ok')
    expect(checksOf('b-leased')).toBe(2)
  })

  test('cannot use a lease with keys of others', () => {
    const [machine, leaseId] = [guarded(), 1n]
    expect(apply(machine, app, { kind: 'grantLease', leaseId, ttlSeconds: 9 })).toBe('ok')
    expect(apply(machine, app, put('b', { leaseId }))).toBe('ok')
    apply(machine, clusterMember, put('other', { leaseId }))
    expect(apply(machine, app, put('b', { leaseId }))).toBe('permissionDenied')
    expect(apply(machine, app, { kind: 'revokeLease', leaseId, term: null })).toBe(
      'permissionDenied',
    )
    for (const kind of ['lease', 'leases', 'renewLease'] as const) {
      expect(machine.answer({ kind, leaseId }, app)).toMatchObject({ code: 'permissionDenied' })
    }
  })

  test.each<StoreCommand>([
    { kind: 'compact', revision: 1 },
    { kind: 'setQuota', quotaBytes: 1 },
    { kind: 'publish', serverId: 'a', urls: [] },
    { kind: 'access', change: { action: 'disable' } },
  ])('needs the role root for $kind', (command) => {
    expect(apply(guarded(), app, command)).toBe('permissionDenied')
    expect(apply(guarded(), { ...app, name: 'root' }, command)).toBe('ok')
  })

  test.each<[AccessChange, string]>([
    [{ action: 'revokePermission', role: 'app', keys: below('w') }, 'permissionDenied'],
    [
      { action: 'grantPermission', role: 'app', type: 'read', keys: below('w') },
      'permissionDenied',
    ],
    [{ action: 'revokeRole', user: 'app', role: 'app' }, 'permissionDenied'],
    [{ action: 'deleteRole', role: 'app' }, 'permissionDenied'],
    [{ action: 'deleteUser', user: 'app' }, 'invalidToken'],
    [{ action: 'changePassword', user: 'app', passwordHash: 'new' }, 'invalidToken'],
  ])('is refused in the entry after a revocation (%#)', (revocation, code) => {
    const machine = guarded()
    const user = {
      ...app,
      passwordRevision: machine.access.users.get('app')?.passwordRevision ?? 0,
    }
    expect(apply(machine, user, put('w'))).toBe('ok')
    change(machine, revocation)
    expect(apply(machine, user, put('w'))).toBe(code)
  })

  test('may read a range exactly if each of its keys has a permission', () => {
    const keys = ['a', 'a\0', 'a\0\0', 'b', 'b\0', 'c', 'd'].map(bytes)
    const key = fc.constantFrom(...keys)
    const range: fc.Arbitrary<KeyRange> = fc.oneof(
      fc.record({ kind: fc.constant('key'), key }),
      fc.record({ kind: fc.constant('range'), first: key, end: fc.option(key) }),
    )
    const probes = keys.flatMap((one) => [one, Uint8Array.of(...one, 0)])
    fc.assert(
      fc.property(fc.array(range, { maxLength: 5 }), range, (granted, wanted) => {
        const inside = probes.filter((one) => contains(wanted, one))
        fc.pre(inside.length > 0)
        const machine = guarded(granted.map((keys) => ({ type: 'read', keys })))
        const isAllowed = inside.every((one) => granted.some((keys) => contains(keys, one)))
        expect(apply(machine, app, { ...defaultRange, keys: wanted }) === 'ok').toBe(isAllowed)
      }),
    )
  })
})

describe('users and roles', () => {
  test.each<[string, AccessChange]>([
    ['invalidAccessChange', { action: 'deleteUser', user: 'root' }],
    ['invalidAccessChange', { action: 'deleteRole', role: 'root' }],
    ['invalidAccessChange', { action: 'revokeRole', user: 'root', role: 'root' }],
    ['userExists', { action: 'addUser', user: 'app', passwordHash: '' }],
    ['roleNotFound', { action: 'grantRole', user: 'app', role: 'none' }],
    ['permissionNotGranted', { action: 'revokePermission', role: 'app', keys: below('ww') }],
    ['accessLimit', { action: 'addRole', role: 'é'.repeat(129) }],
    ['ok', { ...enable, secret: 't'.repeat(32) }],
  ])('stay as they are after %s (%#)', (code, refused) => {
    const machine = guarded()
    expect(change(machine, refused)).toBe(code)
    expect([...machine.snapshot()]).toEqual([...guarded().snapshot()])
  })

  test('are in a snapshot as of its beginning', () => {
    const [machine, restored] = [guarded(), new StoreMachine()]
    const snapshot = machine.snapshot()
    change(machine, { action: 'deleteRole', role: 'app' })
    restored.restore(snapshot)
    expect(restored.access.capture()).toEqual(guarded().access.capture())
    expect(apply(restored, app, put('w'))).toBe('ok')
  })

  test('are unknown until their activation', () => {
    const machine = new StoreMachine()
    expect(apply(machine, clusterMember, put('a'))).toBe('malformed')
    expect(apply(machine, anonymous, { kind: 'access', change: enable })).toBe('malformed')
    machine.features.activate(machine.features.offered.known)
    expect(change(machine, enable)).toBe('rootUserMissing')
  })
})
