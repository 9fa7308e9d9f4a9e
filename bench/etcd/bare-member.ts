/** One of three processes that exchange and sync the messages of a put, without any protocol. */
import { once } from 'node:events'
import { constants, openSync, write, writeFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { answerParent, fromParent } from '../load/group.mjs'
import { type Kind, kinds, message, messageBytes, readMessages } from './bare-messages.ts'

const { number: me, ports, directory } = fromParent()
const leader = 0
const logEntries = 32_768

// The file has its size already, so that a write changes no metadata.
const path = join(directory, String(me))
writeFileSync(path, Buffer.alloc(logEntries * messageBytes), { flush: true })
const log = openSync(path, constants.O_WRONLY | constants.O_DSYNC)

const peers = new Map<number, Socket>()
let client: Socket | undefined
let lastIndex = 0
let acknowledgements = 0

function save(index: number, done: () => void): void {
  const position = (index % logEntries) * messageBytes
  write(log, message(kinds.append, 0, index), 0, messageBytes, position, done)
}

function broadcast(kind: Kind, origin: number, index: number): void {
  for (const peer of peers.values()) peer.write(message(kind, origin, index))
}

function acknowledge(origin: number, index: number): void {
  if (index !== lastIndex || ++acknowledgements !== 2) return
  broadcast(kinds.commit, origin, index)
  if (origin === leader) client?.write(message(kinds.done, origin, index))
}

/** `origin` is the member that the client has sent the put to. */
function receive(kind: Kind, origin: number, index: number, from: Socket): void {
  if (kind === kinds.put) client = from
  if (kind === kinds.put && me !== leader) {
    peers.get(leader)?.write(message(kinds.forward, origin, index))
  } else if (kind === kinds.put || kind === kinds.forward) {
    ;[lastIndex, acknowledgements] = [index, 0]
    broadcast(kinds.append, origin, index)
    save(index, () => acknowledge(origin, index))
  } else if (kind === kinds.append) {
    save(index, () => peers.get(leader)?.write(message(kinds.acknowledge, origin, index)))
  } else if (kind === kinds.acknowledge) acknowledge(origin, index)
  else if (origin === me) client?.write(message(kinds.done, origin, index))
}

answerParent({
  async start(): Promise<void> {
    const server = createServer((socket) => readMessages(socket, receive))
    await once(server.listen(ports[me], '127.0.0.1'), 'listening')
  },

  connect(): readonly number[] {
    for (const [number, port] of ports.entries()) {
      if (number !== me) peers.set(number, readMessages(connect(port, '127.0.0.1'), receive))
    }
    return ports
  },
})
