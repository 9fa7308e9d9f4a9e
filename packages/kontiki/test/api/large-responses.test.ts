/** Responses that are longer than the limit for a message, over a real connection. */
import { afterEach, expect, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { openClient, openServer, type StateMachine } from '../../src/index.ts'

const closing: { close(): Promise<void> }[] = []

afterEach(async () => {
  for (const one of closing.splice(0).reverse()) await one.close()
})

/** Answers with as many characters as the request asks for. */
const machine: StateMachine<number, number, string, string> = {
  apply: (length) => 'x'.repeat(length),
  query: (length) => 'x'.repeat(length),
  snapshot: () => [],
  restore: () => {},
}

async function start() {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  closing.push(
    await openServer({
      id: 'a',
      servers: { a: address },
      storage: 'memory',
      stateMachine: machine,
    }),
  )
  const client = openClient<number, number, string, string>({
    servers: [address],
    // An error must arrive without the help of a deadline.
    timeoutMs: Infinity,
  })
  closing.push(client)
  return client
}

const mebi = 1024 * 1024

test('a response above 2 MiB is an error at once, for queries and commands', async () => {
  const client = await start()
  await expect(client.query(3 * mebi)).rejects.toMatchObject({ code: 'TOO_LARGE' })
  const lost = { code: 'ANSWER_LOST', outcome: 'applied' }
  await expect(client.propose(3 * mebi)).rejects.toMatchObject(lost)
})
