/**
 * The commands that the leader holds back while a transaction has the write lock.
 *
 * Plain writes wait outside the log, because each entry ends the open trial, whose transaction must
 * then repeat all its statements. Its time would grow with the square of its length. Writes do not
 * simply go first, because a steady stream of inserts would then take most of the lock's time.
 *
 * Parking saves the round trips of the lock, but a caller cannot withdraw a parked write. So longer
 * waits, and writes with a signal or a short timeout, stay in the client. Parking does not replace
 * the hold flag: without it, a new leader would have to reserve the lock after every failover.
 *
 * A client's writes must keep their order, so once one is refused, those behind it must be refused
 * too. Each write therefore shows a pass, which the client has received with a grant of the lock.
 * A refusal ends the pass, and so does a change of the leader.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Submit } from 'kontiki/internal/consensus/state-machine/index.js'
import type { Parkable } from '../../engine/parkable.ts'
import type { Ticket } from '../../engine/requests.ts'
import type { Runtime } from '../../engine/runtime.ts'
import { clientOf } from '../protocol/tickets.ts'
import { parkMsMax } from '../protocol/timing.ts'

/** A command beyond these limits is refused, and a client without a pass takes the lock. */
const parkedMax = 4096
const parkedBytesMax = 8 * 1024 * 1024
const passesMax = 10_000

export interface Arrival extends Parkable {
  /** The bytes that the client has sent. Submitting them refuses the command. */
  readonly whole: Uint8Array
  readonly submit: Submit
}

export class Parking {
  readonly #runtime: Runtime
  /** The pass of each client, which begins with the client's name. The oldest pass comes first. */
  readonly #passes = new Map<string, string>()
  #parked: Arrival[] = []
  #parkedBytes = 0
  #cancelTimer = (): void => {}
  /** The commands that have been let through, and have no answer yet. */
  readonly #unanswered = new Set<Arrival>()

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  get hasUnansweredCommands(): boolean {
    return this.#unanswered.size > 0
  }

  /** Returns the pass of a ticket's client, which is new if the client had none. */
  passFor(ticket: Ticket): string {
    const client = clientOf(ticket)
    const pass = this.#passes.get(client) ?? client + this.#runtime.newId()
    this.#passes.delete(client)
    this.#passes.set(client, pass)
    const [oldest = ''] = this.#passes.keys()
    if (this.#passes.size > passesMax) this.#passes.delete(oldest)
    return pass
  }

  isValid(pass: string): boolean {
    return pass === '' || this.#passes.get(clientOf(pass)) === pass
  }

  letThrough(arrival: Arrival): void {
    assert(this.#parked.length === 0, 'no command overtakes a parked one')
    this.#unanswered.add(arrival)
    arrival.submit(arrival.command, () => this.#unanswered.delete(arrival))
  }

  park(arrival: Arrival): void {
    const bytes = this.#parkedBytes + arrival.whole.length
    if (!arrival.mayWait || this.#parked.length >= parkedMax || bytes > parkedBytesMax) {
      this.refuse(arrival)
      return
    }
    this.#parkedBytes = bytes
    if (this.#parked.push(arrival) > 1) return
    this.#cancelTimer = this.#runtime.after(parkMsMax, () => this.refuseParked())
  }

  /** Refuses a command, and all commands with its pass. */
  refuse({ pass, whole, submit }: Arrival): void {
    if (pass !== '' && this.isValid(pass)) {
      this.#passes.delete(clientOf(pass))
      for (const earlier of this.#takeParked((one) => one.pass === pass)) this.refuse(earlier)
    }
    submit(whole)
  }

  release(): void {
    if (this.#parked.length === 0) return
    for (const arrival of this.#takeParked()) this.letThrough(arrival)
  }

  refuseParked(): void {
    for (const arrival of this.#takeParked()) this.refuse(arrival)
  }

  /** Refuses the parked commands, ends all passes, and waits for no further answer. */
  clear(): void {
    this.#passes.clear()
    this.#unanswered.clear()
    this.refuseParked()
  }

  #takeParked(isTaken: (arrival: Arrival) => boolean = () => true): Arrival[] {
    const taken = this.#parked.filter(isTaken)
    this.#parked = this.#parked.filter((one) => !isTaken(one))
    for (const { whole } of taken) this.#parkedBytes -= whole.length
    if (this.#parked.length === 0) this.#cancelTimer()
    return taken
  }
}
