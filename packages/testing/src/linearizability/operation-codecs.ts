/**
 * The operations of each model in JSON Lines: the fields of a call and of a return, in addition to
 * `event` and `process`. docs/internals/linearizability.md lists them for users.
 */

import {
  decodeStoreCommand,
  decodeStoreQuery,
  decodeStoreResult,
  encodeStoreRequest,
  encodeStoreResult,
} from 'kontiki/internal/store/machine/index.js'
import type { CommandLogInput, CommandLogOutput } from './command-log-model.ts'
import { type Fields, quoted } from './line-formats.ts'
import type {
  CasRegisterInput,
  CasRegisterOutput,
  KeyValueInput,
  KeyValueOutput,
  RegisterInput,
  RegisterOutput,
} from './register-models.ts'
import { requestText, type StoreInput, type StoreOutput } from './store-model.ts'
import { byRevision } from './watch-rules.ts'

/** The fields to write. Undefined ones are left out. */
type JsonFields = Readonly<Record<string, unknown>>

export interface OperationCodec<Input, Output> {
  readCall(fields: Fields): Input
  readReturn(fields: Fields, input: Input): Output
  writeCall(input: Input): JsonFields
  writeReturn(output: Output, input: Input): JsonFields
}

export const casRegisterCodec: OperationCodec<CasRegisterInput, CasRegisterOutput> = {
  readCall: (fields) => {
    const kind = fields.text('operation')
    if (kind !== 'cas') return readRegisterCall(fields, kind, 'read, write or cas')
    const key = readKey(fields)
    return { kind, key, from: fields.registerValue('from'), to: fields.registerValue('to') }
  },
  readReturn: (fields, input) => {
    if (input.kind !== 'cas') return registerCodec.readReturn(fields, input)
    return { kind: fields.boolean('applied') ? 'done' : 'refused' }
  },
  writeCall: (input) =>
    input.kind === 'cas'
      ? { operation: 'cas', key: writeKey(input.key), from: input.from, to: input.to }
      : registerCodec.writeCall(input),
  writeReturn: (output, input) =>
    input.kind === 'cas' ? { applied: output.kind === 'done' } : writeRegisterReturn(output),
}

export const registerCodec: OperationCodec<RegisterInput, RegisterOutput> = {
  readCall: (fields) => readRegisterCall(fields, fields.text('operation'), 'read or write'),
  readReturn: (fields, input) => {
    if (input.kind === 'read') return { kind: 'value', value: fields.registerValue('value') }
    return { kind: 'done' }
  },
  writeCall: (input) => ({
    operation: input.kind,
    key: writeKey(input.key),
    value: input.kind === 'write' ? input.value : undefined,
  }),
  writeReturn: writeRegisterReturn,
}

function writeRegisterReturn(output: CasRegisterOutput): JsonFields {
  return output.kind === 'value' ? { value: output.value } : {}
}

function readRegisterCall(fields: Fields, kind: string, allowed: string): RegisterInput {
  const key = readKey(fields)
  if (kind === 'read') return { kind, key }
  if (kind === 'write') return { kind, key, value: fields.registerValue('value') }
  return fields.fail(`operation ${quoted(kind)} is not ${allowed}`)
}

/** Reads the key, which is missing if there is only one register. */
function readKey(fields: Fields): string {
  return fields.has('key') ? fields.name('key') : ''
}

function writeKey(key: string): string | undefined {
  return key === '' ? undefined : key
}

export const keyValueCodec: OperationCodec<KeyValueInput, KeyValueOutput> = {
  readCall: (fields) => {
    const kind = fields.text('operation')
    const key = fields.name('key')
    if (kind === 'get') return { kind, key }
    if (kind === 'put' || kind === 'append') return { kind, key, value: fields.text('value') }
    return fields.fail(`operation ${quoted(kind)} is not get, put or append`)
  },
  readReturn: (fields, input) =>
    input.kind === 'get' ? { kind: 'value', value: fields.text('value') } : { kind: 'done' },
  writeCall: (input) => ({
    operation: input.kind,
    key: input.key,
    value: input.kind === 'get' ? undefined : input.value,
  }),
  writeReturn: (output) => (output.kind === 'value' ? { value: output.value } : {}),
}

export const commandLogCodec: OperationCodec<CommandLogInput, CommandLogOutput> = {
  readCall: (fields) => {
    const kind = fields.text('operation')
    if (kind === 'read') return { kind }
    if (kind === 'append') return { kind, command: fields.text('command') }
    return fields.fail(`operation ${quoted(kind)} is not append or read`)
  },
  readReturn: (fields, input) => {
    if (input.kind === 'append') return { kind: 'index', index: fields.integer('index', 1) }
    if (fields.has('commands')) return { kind: 'all', commands: fields.texts('commands') }
    if (fields.has('prefix')) return { kind: 'prefix', commands: fields.texts('prefix') }
    return { kind: 'digest', length: fields.integer('length', 0), digest: fields.text('digest') }
  },
  writeCall: (input) => ({
    operation: input.kind,
    command: input.kind === 'append' ? input.command : undefined,
  }),
  writeReturn: (output) => {
    if (output.kind === 'index') return { index: output.index }
    if (output.kind === 'all') return { commands: output.commands }
    if (output.kind === 'prefix') return { prefix: output.commands }
    return { length: output.length, digest: output.digest }
  },
}

/** Stores requests and results in the store's binary encoding. `operation` is a readable label. */
export const storeCodec: OperationCodec<StoreInput, StoreOutput> = {
  readCall: (fields) => {
    if (fields.text('operation') === 'history') return { kind: 'history' }
    const bytes = fromHex(fields.text('request'))
    const request = decodeStoreCommand(bytes) ?? decodeStoreQuery(bytes)
    return request ?? fields.fail('field "request" is not a request to the store')
  },
  readReturn: (fields, { kind }) => {
    const result = decodeStoreResult(fromHex(fields.text('result')))
    if (result === null) return fields.fail('field "result" is not a result of the store')
    if (kind !== 'history') return result
    if (result.kind !== 'changes') return fields.fail('field "result" is not a list of changes')
    return { kind, revisions: byRevision(result.changes).map(([, changes]) => changes) }
  },
  writeCall: (input) => {
    if (input.kind === 'history') return { operation: 'history' }
    return { operation: requestText(input), request: toHex(encodeStoreRequest(input)) }
  },
  writeReturn: (output) => {
    if (output.kind !== 'history') return { result: toHex(encodeStoreResult(output)) }
    const [revision, changes] = [output.revisions.length + 1, output.revisions.flat()]
    const next = { revision: revision + 1, skip: 0 }
    return { result: toHex(encodeStoreResult({ kind: 'changes', revision, changes, next })) }
  },
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
}

/** Decodes hexadecimal text. Returns an empty array if the text is invalid. */
function fromHex(text: string): Uint8Array {
  const length = text.length % 2 === 0 && !/[^0-9a-f]/.test(text) ? text.length / 2 : 0
  return new Uint8Array(length).map((_, i) => Number.parseInt(text.slice(2 * i, 2 * i + 2), 16))
}
