/** The process that runs the server of a data directory, as another process reaches it. */
import { channelsOver, type OpenChannel } from '../client/index.ts'
import {
  connectToLock,
  DirectoryError,
  directoryProblem,
  lockedBy,
  lockSockets,
} from '../disk/index.ts'
import type { Connection, ConnectionEvents } from '../ports/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import { framedLocally } from '../transport/index.ts'
import { onAbort } from './signals.ts'
import {
  differenceOf,
  frameOf,
  parseFrame,
  type SharedIdentity,
  type WorkerReport,
  type WorkerRequest,
} from './workers.ts'

/** A process that wants to run the server of a directory, or else to use it. */
export interface Claim {
  /** An absolute path, because the working directory can change. */
  readonly dataDir: string
  readonly identity: SharedIdentity
  readonly startedAt: number
}

const noSocket = { name: 'lock', pid: 0 }

/** The time in which a holder must answer. It does so only when its server has started. */
const answerMs = 30_000

/** The address at which a client reaches the holder's own server. */
export const ownMember = 'the local member'

/** Connects a client to any member through the holder, and with the rights of the holder. */
export function channelsThrough(holder: () => Holder): OpenChannel {
  return channelsOver({
    connect: (to, events) => {
      return holder().connect({ kind: 'channel', address: to === ownMember ? null : to }, events)
    },
  })
}

/** Connects a client to any member through the present holder of a directory. */
export function channelsAt(dataDir: string): OpenChannel {
  return channelsThrough(() => Holder.at(dataDir))
}

export class Holder {
  /** The latest one. */
  report!: WorkerReport
  /** Resolves when the holder has released the directory, or after `leave`. */
  ended!: Promise<void>
  leave!: () => void
  readonly #dataDir: string
  readonly #socket: { readonly name: string; readonly pid: number }

  private constructor(dataDir: string, socket: { readonly name: string; readonly pid: number }) {
    this.#dataDir = dataDir
    this.#socket = socket
  }

  /**
   * Resolves with null if there is no holder, and with `exclusive` if it serves no other processes.
   * Rejects with the code `LOCKED` if its settings differ.
   */
  static async find(claim: Claim, signal?: AbortSignal): Promise<Holder | 'exclusive' | null> {
    for (const socket of lockSockets(claim.dataDir)) {
      const holder = new Holder(claim.dataDir, socket)
      const answer = await holder.#attach(claim.startedAt, signal)
      if (answer === null) continue
      if (answer === 'exclusive') return answer
      const difference = differenceOf(claim.identity, answer.identity)
      if (difference === null) return holder
      holder.leave()
      throw lockedBy(claim.dataDir, socket.pid, `, whose setting ${difference} differs`)
    }
    return null
  }

  /** Resolves with the status of the server that runs in a directory, for an operator's command. */
  static async statusIn(dataDir: string): Promise<ServerStatus> {
    for (const socket of socketsIn(dataDir)) {
      const holder = new Holder(dataDir, socket)
      // The time 0 tells the holder that this process will not take over.
      const answer = await holder.#attach(0)
      holder.leave()
      if (answer === null) continue
      if (answer !== 'exclusive') return answer.status
      const problem = `process ${socket.pid} runs the member in ${dataDir}, and shares it with none`
      throw new DirectoryError('LOCKED', `${problem}; use the member's address`, socket.pid)
    }
    throw new DirectoryError('UNUSABLE', `no member is running in ${dataDir}; start it first`, null)
  }

  /** Returns the present holder of a directory. If there is none, its connections fail. */
  static at(dataDir: string): Holder {
    try {
      return new Holder(dataDir, lockSockets(dataDir)[0] ?? noSocket)
    } catch {
      return new Holder(dataDir, noSocket)
    }
  }

  /** Opens a connection for a request. It counts as opened when the holder has answered. */
  connect(request: WorkerRequest, events: ConnectionEvents): Connection {
    let isOpen = false
    const socket = connectToLock(this.#dataDir, this.#socket.name)
    const connection = framedLocally(socket, `process ${this.#socket.pid}`, {
      opened: () => {},
      frame: (bytes) => {
        if (isOpen) return events.frame(bytes)
        isOpen = true
        events.opened()
      },
      closed: (error) => events.closed(error),
    })
    connection.send(frameOf(request))
    return connection
  }

  #attach(startedAt: number, signal?: AbortSignal): Promise<WorkerReport | 'exclusive' | null> {
    const socket = connectToLock(this.#dataDir, this.#socket.name)
    this.leave = () => socket.destroy()
    this.ended = new Promise((resolve) => socket.once('close', () => resolve()))
    let timer: NodeJS.Timeout
    const forget = onAbort(signal, this.leave)
    return new Promise<WorkerReport | 'exclusive' | null>((resolve) => {
      timer = setTimeout(() => {
        resolve('exclusive')
        this.leave()
      }, answerMs)
      const connection = framedLocally(socket, `process ${this.#socket.pid}`, {
        opened: () => connection.send(frameOf({ kind: 'attach', startedAt })),
        frame: (bytes) => {
          this.report = parseFrame(bytes)
          resolve(this.report)
        },
        // Any other holder sends its process id.
        closed: () => resolve(socket.bytesRead > 0 ? 'exclusive' : null),
      })
    }).finally(() => {
      clearTimeout(timer)
      forget()
    })
  }
}

function socketsIn(dataDir: string): ReturnType<typeof lockSockets> {
  try {
    return lockSockets(dataDir)
  } catch (error) {
    throw directoryProblem(dataDir, error)
  }
}
