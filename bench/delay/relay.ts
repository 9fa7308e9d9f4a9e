/** A thread that passes TCP connections on to local ports, with a delay in each direction. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { parentPort, workerData } from 'node:worker_threads'

const delayMs: number = workerData

/** Node's timers are off by up to a millisecond, so the thread sleeps in steps of this length. */
const stepMs = 0.2
const neverSignalled = new Int32Array(new SharedArrayBuffer(4))

/** What is on its way, in the order of arrival. */
const travelling: { readonly dueAt: number; readonly arrive: () => void }[] = []

function delay(arrive: () => void): void {
  if (travelling.push({ dueAt: performance.now() + delayMs, arrive }) === 1) setImmediate(deliver)
}

function deliver(): void {
  const leftMs = (): number => (travelling[0]?.dueAt ?? Infinity) - performance.now()
  Atomics.wait(neverSignalled, 0, 0, Math.min(stepMs, leftMs()))
  while (leftMs() <= 0) travelling.shift()?.arrive()
  if (travelling.length > 0) setImmediate(deliver)
}

function pass(from: Socket, to: Socket): void {
  // The event `close` follows each error.
  from.setNoDelay().on('error', () => {})
  from.on('data', (bytes) => delay(() => to.write(bytes)))
  from.on('close', () => delay(() => to.destroySoon()))
}

/** Resolves with a new port that leads to `port`. */
async function relayTo(port: number): Promise<number> {
  const server = createServer((near) => {
    const far = connect(port, '127.0.0.1')
    pass(near, far)
    pass(far, near)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

parentPort?.on('message', async (ports: readonly number[]) => {
  parentPort?.postMessage(await Promise.all(ports.map(relayTo)))
})
