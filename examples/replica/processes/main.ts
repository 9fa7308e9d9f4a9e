// One of three processes that share a counter: node processes/main.ts 0, 1 or 2.
// Each line of the input is a number to add. An empty line reads the counter.
import { createInterface } from 'node:readline'
import { openReplica } from 'kontiki/replica'
import { Counter } from '../counter.ts'
import { sqliteStorage } from './sqlite-storage.ts'
import { webSocketTransport } from './websocket-transport.ts'

const ports = (process.env.PORTS ?? '7201,7202,7203').split(',')
const voters = ports.map((port) => `ws://127.0.0.1:${port}`)
const number = Number(process.argv[2])
const id = voters[number]
if (id === undefined) throw new Error('usage: node processes/main.ts 0|1|2')

const replica = await openReplica({
  id,
  voters,
  stateMachine: new Counter(),
  storage: sqliteStorage(`member-${number}.db`),
  transport: webSocketTransport(id),
})
replica.on('leader', ({ leaderId }) => console.log(`the leader is ${leaderId ?? 'unknown'}`))

for await (const line of createInterface({ input: process.stdin })) {
  try {
    const value = await (line === '' ? replica.query(null) : replica.propose(Number(line)))
    console.log(`the counter is ${value}`)
  } catch (error) {
    console.log(String(error))
  }
}
await replica.close()
