/** The .proto files for users describe the server's table of messages, and its methods. */
import { readdirSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import protobuf from 'protobufjs'
import { expect, onTestFinished, test } from 'vitest'
import type { CountedCalls } from '../../src/etcd/http/metrics.ts'
import { enums } from '../../src/etcd/protocol/json.ts'
import { isMessageName, messages } from '../../src/etcd/protocol/messages.ts'
import { openMember } from './client.ts'

const folder = fileURLToPath(new URL('../../proto/', import.meta.url))
const paths = readdirSync(folder).map((name) => folder + name)
const root = new protobuf.Root().loadSync(paths, { keepCase: true }).resolveAll()

function allBelow(parent: protobuf.ReflectionObject): protobuf.ReflectionObject[] {
  if (!(parent instanceof protobuf.Namespace)) return []
  return parent.nestedArray.flatMap((one) => [one, ...allBelow(one)])
}

const types = allBelow(root).filter((one) => one instanceof protobuf.Type)
const services = allBelow(root).filter((one) => one instanceof protobuf.Service)

/** The scalars of protobuf that have other names in the table. */
const scalars: Readonly<Record<string, unknown>> = {
  string: 'text',
  bool: 'flag',
  uint32: 'number',
  int64: expect.stringMatching(/^(number|id)$/),
  uint64: expect.stringMatching(/^(number|id)$/),
}

function rowOf({ id, type, resolvedType, repeated }: protobuf.Field): unknown[] {
  const name = resolvedType instanceof protobuf.Enum ? 'number' : resolvedType?.name
  return [id, name ?? scalars[type] ?? type, ...(repeated ? ['repeated'] : [])]
}

test('the messages have the fields of the table', () => {
  const described = types.map(({ name, fieldsArray }) => {
    return [name, Object.fromEntries(fieldsArray.map((field) => [field.name, rowOf(field)]))]
  })
  // The stored messages occur only in snapshots.
  const sent = Object.entries(messages).filter(([name]) => !name.startsWith('Stored'))
  expect(Object.fromEntries(sent)).toEqual(Object.fromEntries(described))
})

test('the enums have the values of the JSON gateway', () => {
  const described: Record<string, Record<string, unknown>> = {}
  for (const type of types.filter(({ name }) => name !== 'HealthCheckResponse')) {
    for (const { name, resolvedType } of type.fieldsArray) {
      if (!(resolvedType instanceof protobuf.Enum)) continue
      const values = Object.assign([], resolvedType.valuesById)
      described[type.name] = { ...described[type.name], [name]: values }
    }
  }
  expect(described).toEqual(enums)
})

/** Returns the names of the request and the response, which follow from that of the method. */
function messagesOf(service: string, method: string): string[] {
  if (method === 'RangeStream') return ['RangeRequest', 'RangeStreamResponse']
  if (service === 'Health') return ['HealthCheckRequest', 'HealthCheckResponse']
  const name =
    { Compact: 'Compaction', Observe: 'Leader' }[method] ?? method.replace(/^(User|Role)/, 'Auth$1')
  const response = `${name}Response`
  return [`${name}Request`, isMessageName(response) ? response : 'AuthChangeResponse']
}

test('the services have the methods that the server serves', async () => {
  const calls: CountedCalls = new Map()
  const { server } = await openMember({}, { calls })
  onTestFinished(() => server.close())
  const served = [...calls].map(([path, { kind }]) => {
    const [service = '', method = ''] = path.split(/[./]/).slice(-2)
    return [path, [kind === 'bidirectional', kind !== 'unary', ...messagesOf(service, method)]]
  })
  const described = services.flatMap(({ fullName, methodsArray }) => {
    return methodsArray.map((method) => {
      const streams = [method.requestStream === true, method.responseStream === true]
      const path = `/${fullName.slice(1)}/${method.name}`
      return [path, [...streams, method.requestType, method.responseType]]
    })
  })
  expect(Object.fromEntries(described)).toEqual(Object.fromEntries(served))
})
