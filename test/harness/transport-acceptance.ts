/**
 * The requirements for every Transport. A transport may lose messages, so the tests send them until
 * they arrive, and check only what arrives.
 */
import type { Source, Transport } from 'kontiki/internal/consensus/ports/index.js'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { until } from './waiting.ts'

export interface Arrival {
  readonly source: Source
  readonly bytes: Uint8Array
}

/** Several servers that can reach each other. */
export interface TransportCluster {
  readonly ids: readonly string[]
  transport(id: string): Transport
  /** The messages that have arrived at a server, oldest first. */
  arrived(id: string): readonly Arrival[]
  /** Stops one server. */
  stop(id: string): Promise<void>
  /** Stops all servers. */
  close(): Promise<void>
}

/** The suite. `startCluster` starts this many servers, and `bytesMax` is the longest message. */
export function transportAcceptance(
  name: string,
  bytesMax: number,
  startCluster: (count: number) => Promise<TransportCluster>,
): void {
  describe(`${name} is a Transport`, () => {
    let cluster: TransportCluster

    beforeEach(async () => {
      cluster = await startCluster(3)
    })

    afterEach(async () => {
      await cluster.close()
    })

    /** Sends until the same bytes have arrived. */
    async function deliver(from: string, to: string, bytes: Uint8Array): Promise<Arrival> {
      const found = (): Arrival | undefined =>
        cluster.arrived(to).find((arrival) => sameBytes(arrival.bytes, bytes))
      await until(`${bytes.length} bytes from ${from} at ${to}`, () => {
        if (found() !== undefined) return true
        cluster.transport(from).send(to, bytes)
        return false
      })
      return found() as Arrival
    }

    test('it transports bytes between any two servers, and names the sender', async () => {
      for (const [i, from] of cluster.ids.entries()) {
        for (const [j, to] of cluster.ids.entries()) {
          if (from === to) continue
          const { source } = await deliver(from, to, Uint8Array.of(i, j))
          expect(source).toEqual({ kind: 'server', id: from })
        }
      }
    })

    test('messages arrive only at the server that they were sent to', async () => {
      const [a, b, c] = cluster.ids as [string, string, string]
      await deliver(a, b, Uint8Array.of(1))
      await deliver(a, c, Uint8Array.of(2))
      expect(cluster.arrived(b).every(({ bytes }) => sameBytes(bytes, Uint8Array.of(1)))).toBe(true)
      expect(cluster.arrived(c).every(({ bytes }) => sameBytes(bytes, Uint8Array.of(2)))).toBe(true)
      expect(cluster.arrived(a)).toEqual([])
    })

    test('messages arrive unchanged, with any content and length', async () => {
      const [a, b] = cluster.ids as [string, string]
      for (const length of [1, 256, 1372, bytesMax]) {
        const bytes = Uint8Array.from({ length }, (_, i) => (i * 7 + length) & 0xff)
        const arrival = await deliver(a, b, bytes)
        expect(sameBytes(arrival.bytes, bytes)).toBe(true)
      }
    })

    test('no message arrives during the call that sends it', async () => {
      const [a, b] = cluster.ids as [string, string]
      for (let i = 0; i < 10; i++) {
        const before = cluster.arrived(b).length
        cluster.transport(a).send(b, Uint8Array.of(i))
        expect(cluster.arrived(b).length).toBe(before)
      }
      await deliver(a, b, Uint8Array.of(99))
    })

    test('a message to an unknown or stopped server is lost without an error', async () => {
      const [a, b, c] = cluster.ids as [string, string, string]
      await cluster.stop(c)
      cluster.transport(a).send('unknown:1', Uint8Array.of(1))
      cluster.transport(a).send(c, Uint8Array.of(2))
      await deliver(a, b, Uint8Array.of(3))
      expect(cluster.arrived(c)).toEqual([])
    })

    test('a stopped server sends nothing more', async () => {
      const [a, b, c] = cluster.ids as [string, string, string]
      await cluster.stop(a)
      cluster.transport(a).send(b, Uint8Array.of(1))
      await deliver(c, b, Uint8Array.of(2))
      expect(cluster.arrived(b).every(({ bytes }) => sameBytes(bytes, Uint8Array.of(2)))).toBe(true)
    })
  })
}

function sameBytes(one: Uint8Array, other: Uint8Array): boolean {
  return Buffer.compare(one, other) === 0
}
