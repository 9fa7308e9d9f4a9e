/** The bytes of users and roles, and of the sender of a request. */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { bytesEqual, concatBytes, noBytes } from '../../base/bytes.ts'
import {
  type AccessAction,
  type AccessChange,
  type AccessFields,
  type AccessState,
  accessActions,
  anonymous,
  clusterMember,
  type Principal,
  permissionTypes,
} from './access.ts'
import { readFlag, readKeys, readList, readName, writeFlag, writeKeys } from './field-encoding.ts'
import type { KeyRange } from './requests.ts'

const actionNames = Object.keys(accessActions) as AccessAction[]

export function writeAccessChange(writer: ByteWriter, change: AccessChange): void {
  const fields = change as AccessChange & AccessFields
  writer.byte(actionNames.indexOf(change.action))
  for (const name of accessActions[change.action]) {
    if (name === 'keys') writeKeys(writer, fields.keys)
    else if (name === 'type') writer.byte(permissionTypes.indexOf(fields.type))
    else writer.text(fields[name])
  }
}

export function readAccessChange(reader: ByteReader): AccessChange {
  const action = readName(reader, actionNames)
  const fields = accessActions[action].map((name) => {
    if (name === 'keys') return [name, readKeyRangeCopy(reader)]
    return [name, name === 'type' ? readName(reader, permissionTypes) : reader.text()]
  })
  return { action, ...Object.fromEntries(fields) }
}

/** Reads a key range and copies its bytes, because views would keep a large buffer in memory. */
function readKeyRangeCopy(reader: ByteReader): KeyRange {
  const keys = readKeys(reader)
  if (keys.kind === 'key') return { kind: 'key', key: keys.key.slice() }
  return { kind: 'range', first: keys.first.slice(), end: keys.end?.slice() ?? null }
}

export function writeAccessState(writer: ByteWriter, state: AccessState): void {
  writeFlag(writer, state.isEnabled)
  writer.number(state.revision).text(state.secret).number(state.users.size)
  for (const [name, { passwordHash, passwordRevision, roles }] of state.users) {
    writer.text(name).text(passwordHash).number(passwordRevision).number(roles.length)
    for (const role of roles) writer.text(role)
  }
  writer.number(state.roles.size)
  for (const [name, permissions] of state.roles) {
    writer.text(name).number(permissions.length)
    for (const { type, keys } of permissions) {
      writeKeys(writer.byte(permissionTypes.indexOf(type)), keys)
    }
  }
}

export function readAccessState(reader: ByteReader): AccessState {
  const byName = <Item>(read: () => Item): Map<string, Item> => {
    return new Map(readList(reader, () => [reader.text(), read()] as const))
  }
  const permission = () => ({
    type: readName(reader, permissionTypes),
    keys: readKeyRangeCopy(reader),
  })
  return {
    isEnabled: readFlag(reader),
    revision: reader.number(),
    secret: reader.text(),
    users: byName(() => ({
      passwordHash: reader.text(),
      passwordRevision: reader.number(),
      roles: readList(reader, () => reader.text()),
    })),
    roles: byName(() => readList(reader, permission)),
  }
}

/*
 * The sender of a request. The server prefixes the request with it, and the store prefixes the
 * result of a command. A request without this prefix is anonymous.
 */

/** The first byte of a sender prefix. A flag follows and, for a user, the user's fields. */
const principalMark = 0x80

export function hasPrincipal(bytes: Uint8Array): boolean {
  return bytes[0] === principalMark
}

/** Returns the sender of a message, and the rest. The rest is empty if the sender is malformed. */
export function splitPrincipal(bytes: Uint8Array): readonly [Principal, Uint8Array] {
  if (!hasPrincipal(bytes)) return [anonymous, bytes]
  const reader = new ByteReader(bytes.subarray(1))
  const principal: Principal = readFlag(reader)
    ? { kind: 'user', name: reader.text(), passwordRevision: reader.number() }
    : clusterMember
  return [principal, reader.bytes(reader.remaining)]
}

/** The sender of a request, with the bytes of its prefix. */
export class PrincipalPrefix {
  readonly principal: Principal
  readonly #bytes: Uint8Array = noBytes

  constructor(principal: Principal) {
    this.principal = principal
    if (principal.kind === 'anonymous') return
    const writer = new ByteWriter().byte(principalMark)
    writeFlag(writer, principal.kind === 'user')
    if (principal.kind === 'user') writer.text(principal.name).number(principal.passwordRevision)
    this.#bytes = writer.finish()
  }

  /** Returns the request with this sender prefixed. */
  before(request: Uint8Array): Uint8Array {
    return this.#bytes.length === 0 ? request : concatBytes([this.#bytes, request])
  }

  /** Whether a result belongs to a command from this sender. */
  begins(result: Uint8Array): boolean {
    return bytesEqual(this.#bytes, result.subarray(0, this.#bytes.length))
  }
}
