// A replicated counter on the Raft core alone, with a transport and a storage of its own.
// docs/reference/core.md explains this program.
import { randomInt, randomUUID } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { open, rename, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { deserialize, serialize } from 'node:v8'
import type { Entry, Input, Message, RaftSetup, Save } from 'kontiki/raft'
import { Raft, Random, saved } from 'kontiki/raft'

/** Keeps the term, the vote and the log in one file. A real storage appends to its files. */
class Storage {
  state: RaftSetup['recovered'] = { currentTerm: 0, votedFor: null, entries: [] }
  readonly #path: string

  constructor(path: string) {
    this.#path = path
    if (existsSync(path)) this.state = deserialize(readFileSync(path))
  }

  async write({ currentTerm, votedFor, truncateFrom, entries }: Save): Promise<void> {
    const kept = this.state.entries.filter(({ index }) => index < (truncateFrom ?? Infinity))
    this.state = { currentTerm, votedFor, entries: [...kept, ...entries] }
    await writeFile(`${this.#path}.new`, serialize(this.state), { flush: true })
    await rename(`${this.#path}.new`, this.#path)
    // The new name is durable once its directory is synced. Windows has no such call.
    if (process.platform === 'win32') return
    const directory = await open(dirname(this.#path))
    await directory.sync().finally(() => directory.close())
  }
}

/** One server, whose id is its UDP port. */
class Server {
  readonly raft: Raft
  /** The state machine: the value of the counter after each increment, by the increment's id. */
  readonly #results = new Map<string, number>()
  /** The index that each granted read must wait for. */
  readonly #readIndexes = new Map<number, number>()
  readonly #storage: Storage
  readonly #socket = createSocket('udp4')
  #saving = Promise.resolve()
  #timer: NodeJS.Timeout | undefined
  #lastId = 0
  #isClosed = false

  constructor(id: string, voters: string[], folder: string) {
    this.#storage = new Storage(join(folder, id))
    this.raft = new Raft({
      id,
      voters,
      random: new Random(randomInt(2 ** 32)),
      now: performance.now(),
      recovered: this.#storage.state,
      // Each message must fit into a datagram.
      options: { preVote: true, tolerateSlowDisks: true, appendEntriesBytesMax: 1024 },
    })
    this.#socket.on('message', (data) =>
      this.#step({ kind: 'receive', message: deserialize(data) }),
    )
    this.#socket.bind(Number(id), '127.0.0.1')
    this.#step({ kind: 'tick' })
  }

  /** Resolves with the new value, or with undefined if the caller must try again. */
  async increment(id: string): Promise<number | undefined> {
    if (this.raft.state.role.kind !== 'leader') return undefined
    const command = new TextEncoder().encode(id)
    this.#step({ kind: 'propose', proposalId: ++this.#lastId, entryKind: 'command', command })
    await waitBriefly(() => this.#results.has(id))
    return this.#results.get(id)
  }

  /** A linearizable read, on any server. Resolves with undefined if the caller must try again. */
  async read(): Promise<number | undefined> {
    const readId = ++this.#lastId
    this.#step({ kind: 'read', readId, consistency: 'linearizable' })
    const isCurrent = await waitBriefly(() => {
      return this.raft.state.lastApplied >= (this.#readIndexes.get(readId) ?? Infinity)
    })
    this.#readIndexes.delete(readId)
    return isCurrent ? this.#results.size : undefined
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    await this.#saving
    await new Promise<void>((resolve) => this.#socket.close(resolve))
  }

  /** The driver: passes one input to the core, and carries out the effects. */
  #step(input: Input): void {
    if (this.#isClosed) return
    this.raft.step(input, performance.now())
    do {
      const { send, save, apply, answers } = this.raft.takeEffects()
      this.#send(send)
      // Saves become durable in their order. A failed write is not caught, and ends the process.
      if (save !== null) this.#saving = this.#saving.then(() => this.#save(save))
      for (const entry of apply) this.#apply(entry)
      for (const answer of answers) {
        if (answer.kind === 'readGranted') this.#readIndexes.set(answer.readId, answer.index)
      }
    } while (this.raft.hasMore)
    clearTimeout(this.#timer)
    const delayMs = Math.max(0, this.raft.nextDeadline - performance.now())
    this.#timer = setTimeout(() => this.#step({ kind: 'tick' }), delayMs)
  }

  async #save(save: Save): Promise<void> {
    await this.#storage.write(save)
    this.#send(save.thenSend)
    this.#step(saved(save))
  }

  #send(messages: readonly Message[]): void {
    for (const one of messages) this.#socket.send(serialize(one), Number(one.to), '127.0.0.1')
  }

  #apply({ kind, command }: Entry): void {
    if (kind !== 'command') return
    // A client that tries again can put its command into the log twice.
    const id = new TextDecoder().decode(command)
    if (!this.#results.has(id)) this.#results.set(id, this.#results.size + 1)
  }
}

/** Waits for a condition for up to half a second, and returns whether it holds. */
async function waitBriefly(holds: () => boolean): Promise<boolean> {
  for (let checks = 0; checks < 100 && !holds(); checks++) await sleep(5)
  return holds()
}

/** The client: tries one server after the other, until one answers. */
async function ask(
  servers: Server[],
  call: (server: Server) => Promise<number | undefined>,
): Promise<number> {
  for (;;) {
    for (const server of servers) {
      const value = await call(server)
      if (value !== undefined) return value
    }
    await sleep(20)
  }
}

function increment(servers: Server[]): Promise<number> {
  const id = randomUUID()
  return ask(servers, (server) => server.increment(id))
}

const voters = (process.env.PORTS ?? '7191,7192,7193').split(',', 3)
const folder = mkdtempSync(join(tmpdir(), 'raft-alone-'))
const servers = voters.map((id) => new Server(id, voters, folder))
console.log('after one increment:', await increment(servers))

const leaderAt = servers.findIndex(({ raft }) => raft.state.role.kind === 'leader')
for (const leader of servers.splice(leaderAt, 1)) await leader.close()
console.log('without the first leader:', await increment(servers))

for (const server of servers) await server.close()
const restarted = voters.map((id) => new Server(id, voters, folder))
console.log('after a restart of all three:', await ask(restarted, (server) => server.read()))

for (const server of restarted) await server.close()
rmSync(folder, { recursive: true })
