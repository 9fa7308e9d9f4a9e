/** When the batches of puts are sent. */
import { expect, test } from 'vitest'
import { Batches } from '../../src/store/connection/batches.ts'
import { PutBatch } from '../../src/store/connection/put-batches.ts'
import { putOf } from '../../src/store/protocol/requests.ts'

test('full batches wait for the end of the turn, up to a limit, and keep their order', () => {
  const sent: number[] = []
  const scheduled: (() => void)[] = []
  const batches = new Batches((send) => scheduled.push(send))
  const propose = async (command: Uint8Array) => [sent.push(command[1000] as number)]
  const sender = { propose, answer: () => {} }
  const numbers = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
  const counts = numbers.map((number) => {
    const put = putOf(Uint8Array.of(1), new Uint8Array(3000).fill(number), 0n)
    batches.add(new PutBatch(sender, {}, put, { resolve: () => {}, reject: () => {} }))
    return sent.length
  })
  expect(counts).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 8, 8])
  for (const send of scheduled) send()
  expect(sent).toEqual(numbers)
})
