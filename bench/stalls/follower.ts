/** Benchmark of a follower: how soon its watch reports a put that a client has sent to it. */
import { on } from 'node:events'
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2'
import { buffer } from 'node:stream/consumers'
import { freePorts, StoreProcesses, waitFor } from '@kontiki/testing/internal/process'

export const about = "1,000 puts through etcd's API of a follower, until its watch reports each"

const puts = 1000

/** A field of protobuf with fewer than 128 bytes. */
function field(number: number, content: string | Buffer): Buffer {
  return Buffer.concat([Buffer.of(8 * number + 2, content.length), Buffer.from(content)])
}

/** Starts a call of gRPC with a request of fewer than 256 bytes. */
function call(session: ClientHttp2Session, method: string, ...fields: Buffer[]): ClientHttp2Stream {
  const headers = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' }
  const stream = session.request({ ...headers, ':path': `/etcdserverpb.${method}` })
  const request = Buffer.concat(fields)
  stream.write(Buffer.concat([Buffer.of(0, 0, 0, 0, request.length), request]))
  return stream
}

/** Returns the sorted times from the start of each put to its event. */
async function measure(session: ClientHttp2Session): Promise<number[]> {
  const key = field(1, 'key')
  const watch = call(session, 'Watch/Watch', field(1, key))
  const responses = on(watch, 'data', { signal: AbortSignal.timeout(300_000) })
  await responses.next()
  const times: number[] = []
  // The first half is a warm-up.
  for (let put = 0; put < 2 * puts; put++) {
    const value = `value ${put}.`
    const start = performance.now()
    const answer = buffer(call(session, 'KV/Put', key, field(2, value)).end())
    let received = ''
    while (!received.includes(value)) received += (await responses.next()).value[0]
    times.push(performance.now() - start)
    await answer
  }
  return times.slice(puts).sort((a, b) => a - b)
}

export async function run(): Promise<object[]> {
  const ids = ['a', 'b', 'c']
  const cluster = await StoreProcesses.onFreePorts(ids)
  const addresses = (await freePorts(ids.length)).map((port) => `127.0.0.1:${port}`)
  try {
    await Promise.all(
      ids.map((id, at) => cluster.start(id, { flags: [`--etcd-listen=${addresses[at]}`] })),
    )
    const follower = await waitFor('a follower', async () => {
      for (const address of addresses) {
        const text = await (await fetch(`http://${address}/metrics`)).text()
        if (/_has_leader 1$.*_is_leader 0$/ms.test(text)) return address
      }
      return null
    })
    const session = connect(`http://${follower}`)
    const times = await measure(session).finally(() => session.destroy())
    const at = (share: number): number | undefined => times[Math.floor(share * puts)]
    const value = times.reduce((sum, time) => sum + time) / puts
    const what = 'follower: from a put to its event'
    return [{ what, unit: 'mean ms', value, latency: { p50Ms: at(0.5), p99Ms: at(0.99) } }]
  } finally {
    await cluster.remove()
  }
}
