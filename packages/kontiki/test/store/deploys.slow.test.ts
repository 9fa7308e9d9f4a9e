/** Deploys on real instances: what `ready`, `health` and the warnings report. */
import { expect, test } from 'vitest'
import { Instances } from '../../../../test/harness/instances.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { defineMachine, type MemberStore, openAdmin, type WithMachines } from '../../src/index.ts'

type Three = [MemberStore, MemberStore, MemberStore]

function program(migration?: () => void) {
  const versioned = migration ? { version: 2, migrate: { 2: migration } } : { version: 1 }
  return { machines: { shop: defineMachine({ ...versioned, state: () => ({}), commands: {} }) } }
}

test('a wrong migration fails the first instance, and a right one waits for no other', async () => {
  const instances = new Instances()
  const [a, b] = (await instances.ready('abc', program())) as Three
  const active = () => b.server.status().features?.active?.names
  await waitFor('version 1', () => active()?.includes('machines.shop@1'))
  await instances.close(a)
  const wrong = await instances.open(
    'a',
    program(() => expect.fail('a mistake')),
  )
  await expect(wrong.ready()).rejects.toMatchObject({
    code: 'MIGRATION_FAILED',
    message: expect.stringMatching(/^machines.shop: .*migrate\[2\] threw: a mistake/),
  })
  expect(wrong.health()).toEqual({ ok: false, reason: expect.stringContaining('a mistake') })
  await instances.hears(/^MIGRATION_FAILED/)
  await instances.close(wrong)
  await instances.ready(
    'a',
    program(() => {}),
  )
  expect(active()).toContain('machines.shop@1')
})

test('a state machine forbids the rollback only after its first use', async () => {
  const instances = new Instances()
  const seven = defineMachine({
    version: 1,
    state: () => 7,
    commands: {},
    queries: { get: (n) => n },
  })
  const machines = { seven }
  const stores = (await instances.ready('abc')) as Three
  const deploy = async (settings: object): Promise<void> => {
    await instances.close(...stores)
    stores.splice(0, 3, ...(await instances.ready('abc', settings)))
  }
  const features = () => stores.map(({ server }) => server.status().features)
  const isShown = () => features().map((one) => one?.active?.names.includes('machines.seven@1'))
  await deploy({ machines })
  await waitFor('the activation', () => isShown().every(Boolean))
  expect(features()[0]?.unused).toContain('machines.seven@1')
  await deploy({})
  await waitFor('the withdrawal', () => !isShown().some(Boolean))
  await deploy({ machines })
  const follower = stores.find(({ server }) => server.status().role !== 'leader')
  const { queries } = (follower as MemberStore & WithMachines<typeof machines>).machines.seven
  expect(await queries.get(undefined, { consistency: 'stale' })).toBe(7)
  expect(follower?.server.status().features?.unused).toEqual([])
})

test('a rollback that is too late for the snapshot fails with its reason', async () => {
  const instances = new Instances()
  const listen = `127.0.0.1:${(await freePorts(1))[0]}`
  const [a] = (await instances.ready('a', { size: 1, listen, ...program() })) as Three
  await waitFor('version 1', () => a.server.status().features?.active?.names.join().includes('@1'))
  await instances.ready('b', { size: 2, ...program() })
  const admin = openAdmin({ servers: [listen] })
  await admin.takeSnapshot(listen).finally(() => admin.close())
  // If b closed first, a would become the only voter, which reads its snapshot after `open`.
  await instances.close(a)
  await instances.close(...instances.running)
  await expect(instances.open('a', { listen })).rejects.toMatchObject({ code: 'PROGRAM_OUTDATED' })
})

test('instances are healthy while they have a majority, and clean stops are quiet', async () => {
  const instances = new Instances()
  const [a, b, c] = (await instances.ready('abc')) as Three
  const admin = openAdmin({ servers: [c.server.address] })
  await admin.transferLeadership(c.server.id).finally(() => admin.close())
  instances.told.length = 0
  await instances.close(c)
  expect(c.health()).toEqual({ ok: false, reason: 'the store is closed' })
  // The leader reports a step that has been impossible for ten seconds.
  await expect(a.ready({ timeoutMs: 12_000 })).rejects.toMatchObject({ code: 'TIMEOUT' })
  await waitFor('healthy survivors', () => a.health().ok && b.health().ok)
  const [again] = (await instances.ready('c')) as Three
  expect(instances.told.filter((line) => /^(MEMBER_|CONNECTION_|WAITING)/.test(line))).toEqual([])
  await instances.close(b, again)
  await waitFor('the reason', () => a.health().reason?.includes('has no leader'))
  await instances.open('b')
  await waitFor('health', () => a.health().ok)
})
