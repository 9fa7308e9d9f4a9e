/** A member with the flags of etcd, and a client that fills it as cheaply as the API allows. */
import { randomFillSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { type ClientHttp2Session, connect } from 'node:http2'
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { MissingPeer } from '../peers/line-process.mjs'
import { packages } from './etcd-servers.ts'

export const keyBytes = 16

/** The fields of the JSON gateway's answers that the benchmark reads. */
interface Answer {
  readonly header: { readonly revision: string; readonly raft_term: string }
  readonly member?: { readonly ID: string }
  readonly count?: string
}

export class SizedMember {
  readonly name: string
  readonly clientUrl: string
  readonly peerUrl: string
  /** How many snapshots the member has begun to receive, according to the log of Kontiki. */
  transfers = 0
  #command: readonly string[] = []
  #program: Program | null = null

  static async named(name: string): Promise<SizedMember> {
    return new SizedMember(name, await freePorts(2))
  }

  private constructor(name: string, [client, peer]: readonly number[]) {
    this.name = name
    this.clientUrl = `http://127.0.0.1:${client}`
    this.peerUrl = `http://127.0.0.1:${peer}`
  }

  /** Starts the member. By default it joins the `others`, if there are any. */
  start(
    command: readonly string[],
    directory: string,
    others: readonly SizedMember[],
    state: 'new' | 'existing' = others.length === 0 ? 'new' : 'existing',
  ): void {
    const cluster = [...others, this].map(({ name, peerUrl }) => `${name}=${peerUrl}`)
    this.#command = [
      ...command,
      `--name=${this.name}`,
      `--data-dir=${directory}/${this.name}`,
      `--listen-peer-urls=${this.peerUrl}`,
      `--initial-advertise-peer-urls=${this.peerUrl}`,
      `--listen-client-urls=${this.clientUrl}`,
      `--advertise-client-urls=${this.clientUrl}`,
      `--initial-cluster=${cluster.join()}`,
      `--initial-cluster-state=${state}`,
      '--logger=zap',
    ]
    this.startAgain()
  }

  startAgain(): void {
    const onLine = (line: string): void => {
      if (line.includes('the leader sends its snapshot')) this.transfers += 1
    }
    this.#program = new Program(this.#command, { onLine })
    if (this.#program.child.pid !== undefined) return
    const install = `apt-get install -y --no-install-recommends ${packages}`
    throw new MissingPeer(`there is no ${this.#command[0]}; install etcd with: ${install}`)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    this.#program?.signal(signal)
    await this.#program?.ended
  }

  /** The bytes that the process has passed to the disk. */
  get writtenBytes(): number {
    return this.#counter('io', 'write_bytes')
  }

  get residentBytes(): number {
    return 1024 * this.#counter('status', 'VmRSS')
  }

  /** Resolves when the member has written nothing for a second: a snapshot may be under way. */
  async settled(): Promise<void> {
    for (let before = Number.NEGATIVE_INFINITY; this.writtenBytes > before + 100_000; ) {
      before = this.writtenBytes
      await delay(1000)
    }
  }

  /** Repeats a call of the JSON gateway until it succeeds. Throws if the member has ended. */
  async call(method: string, request: object): Promise<Answer> {
    for (;;) {
      const { child, stderr } = this.#program as Program
      if ((child.exitCode ?? child.signalCode) !== null) {
        throw new Error(`${this.name} has ended: ${stderr.slice(-2000)}`)
      }
      const body = JSON.stringify(request)
      const url = `${this.clientUrl}/v3/${method}`
      const response = await fetch(url, { method: 'POST', body }).catch(() => null)
      const text = await response?.text().catch(() => undefined)
      if (response?.ok === true && text !== undefined) return JSON.parse(text)
      await delay(50)
    }
  }

  /** Returns the header of a read. A linearizable read waits until the whole log is applied. */
  async read(serializable: boolean = false): Promise<{ revision: number; term: number }> {
    const { header } = await this.call('kv/range', { key: 'AA==', serializable })
    return { revision: Number(header.revision), term: Number(header.raft_term) }
  }

  #counter(file: string, name: string): number {
    const text = readFileSync(`/proc/${this.#program?.child.pid}/${file}`, 'utf8')
    return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1])
  }
}

/** etcd's default limits are 128 operations and 1.5 MiB. */
const putsMax = 128
const transactionBytesMax = 1024 * 1024

/** Puts keys in transactions. The keys are not in order, like the names of most programs. */
export class Filler {
  /** The number of puts in a transaction. */
  readonly puts: number
  readonly #session: ClientHttp2Session
  readonly #putBytes: number
  readonly #keyAt: number
  readonly #message: Buffer

  constructor(url: string, valueBytes: number) {
    this.puts = Math.max(1, Math.min(putsMax, Math.floor(transactionBytesMax / valueBytes)))
    this.#session = connect(url, { maxSessionMemory: 100 }).on('error', () => {})
    const key = Buffer.alloc(keyBytes, '/')
    const put = (): Buffer => {
      const value = randomFillSync(Buffer.alloc(valueBytes))
      return field(2, field(2, Buffer.concat([field(1, key), field(2, value)])))
    }
    this.#message = Buffer.concat([Buffer.alloc(5), ...Array.from({ length: this.puts }, put)])
    this.#message.writeUInt32BE(this.#message.length - 5, 1)
    this.#putBytes = (this.#message.length - 5) / this.puts
    this.#keyAt = this.#message.indexOf(key)
  }

  /** Sends the transactions from 0 to `count`, eight at a time. */
  async fill(count: number): Promise<void> {
    let next = 0
    const loop = async (): Promise<void> => {
      while (next < count) await this.send(next++)
    }
    await Promise.all(Array.from({ length: 8 }, loop))
  }

  /** Sends one transaction. The same number puts the same keys. */
  send(number: number): Promise<void> {
    const message = Buffer.from(this.#message)
    for (let put = 0; put < this.puts; put++) {
      // A product with an odd number is another number for each key.
      const scattered = Math.imul(number * this.puts + put, 0x9e3779b1) >>> 0
      const key = `/values/${scattered.toString(16).padStart(8, '0')}`
      message.write(key, this.#keyAt + put * this.#putBytes, 'latin1')
    }
    const request = this.#session.request({
      ':method': 'POST',
      ':path': '/etcdserverpb.KV/Txn',
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    return new Promise((resolve, reject) => {
      const fields: Record<string, unknown> = {}
      for (const event of ['response', 'trailers']) {
        request.on(event, (received) => Object.assign(fields, received))
      }
      request.on('error', reject).on('close', () => {
        if (fields['grpc-status'] === '0') resolve()
        else reject(new Error(`a transaction has failed: ${fields['grpc-message']}`))
      })
      request.resume().end(message)
    })
  }

  close(): void {
    this.#session.destroy()
  }
}

/** Encodes a field of protobuf that has a length. */
function field(number: number, content: Buffer): Buffer {
  const head = [8 * number + 2]
  let rest = content.length
  for (; rest > 127; rest >>>= 7) head.push(128 + (rest & 127))
  return Buffer.concat([Buffer.from([...head, rest]), content])
}
