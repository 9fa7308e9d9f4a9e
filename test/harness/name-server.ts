/** A name server on loopback with A, AAAA and SRV records, which a test can change at any time. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { onTestFinished } from 'vitest'

export interface NameServer {
  /** Its own `host:port`. */
  readonly address: string
  /** For each name: IPv4 addresses, `::1`, or `name:port` for SRV records. */
  readonly records: Map<string, readonly string[]>
  /** While this is true, it answers with SERVFAIL. */
  isFailing: boolean
}

const [typeA, typeAaaa, typeSrv] = [1, 28, 33]

export async function startNameServer(): Promise<NameServer> {
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  onTestFinished(() => void socket.close())
  const address = `127.0.0.1:${socket.address().port}`
  const server: NameServer = { address, records: new Map(), isFailing: false }
  socket.on('message', (query, from) => socket.send(answer(query, server), from.port, from.address))
  return server
}

/** The format is that of RFC 1035, section 4.1. */
function answer(query: Buffer, { records, isFailing }: NameServer): Buffer {
  const labels: string[] = []
  let at = 12
  for (let length = query.readUInt8(at++); length > 0; length = query.readUInt8(at++)) {
    labels.push(query.toString('latin1', at, at + length))
    at += length
  }
  const type = query.readUInt16BE(at)
  const known = isFailing ? [] : records.get(labels.join('.').toLowerCase())
  const found = (known ?? []).map(encoded).filter(([own]) => own === type)
  const code = isFailing ? 2 : known === undefined ? 3 : 0
  const header = words(query.readUInt16BE(0), 0x8180 | code, 1, found.length, 0, 0)
  const answers = found.flatMap(([, data]) => [words(0xc00c, type, 1, 0, 0, data.length), data])
  return Buffer.concat([header, query.subarray(12, at + 4), ...answers])
}

function encoded(record: string): [type: number, data: Buffer] {
  if (record === '::1') return [typeAaaa, words(0, 0, 0, 0, 0, 0, 0, 1)]
  const [name = '', port] = record.split(':')
  if (port === undefined) return [typeA, Buffer.from(name.split('.').map(Number))]
  const labels = [...name.split('.'), ''].map((one) => String.fromCharCode(one.length) + one)
  return [typeSrv, Buffer.concat([words(0, 0, Number(port)), Buffer.from(labels.join(''))])]
}

function words(...values: number[]): Buffer {
  return Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]))
}
