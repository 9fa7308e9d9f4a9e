/**
 * The connections of an instance to the addresses that it asks, and the latest news from each. One
 * question is in progress for each address.
 */
import type { Channel, OpenChannel } from '../client/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { type ClientResponseMessage, requestOf } from '../wire/index.ts'
import { type ProbeResult, probeValidMs } from './founding.ts'
import {
  addressesMax,
  encodeProbe,
  type InstanceInfo,
  type ProbeResponse,
  parseProbeResponse,
} from './messages.ts'

/** An instance is remembered for this time after it has asked or answered. */
const rememberedMs: Milliseconds = 30_000

/** After this time a question is given up, and a connection without questions is closed. */
const probeTimeoutMs: Milliseconds = 3000

/** Any client can name addresses, so there must be a limit. */
const callersMax = 2 * addressesMax

const never = Number.NEGATIVE_INFINITY

export class Contact {
  readonly address: string
  answer: ProbeResponse | null = null
  /** When the question of `answer` was sent. */
  answeredAt: Milliseconds = never
  /** When the info of `answer` last arrived, in an answer or in a question. */
  confirmedAt: Milliseconds = never
  /** When a question last had this address in its info. */
  calledAt: Milliseconds = never
  askedAt: Milliseconds = never
  isAsked = false
  /** A server that does not use discovery has answered. */
  isPlain = false
  problem: string | null = null
  refusedSince: Milliseconds | null = null
  channel: Channel | null = null

  constructor(address: string) {
    this.address = address
  }
}

interface ContactParts {
  readonly openChannel: OpenChannel
  readonly now: () => Milliseconds
  readonly ownInfo: () => InstanceInfo
  readonly answered: (address: string, answer: ProbeResponse) => void
}

export class Contacts {
  readonly #parts: ContactParts
  readonly #contacts = new Map<string, Contact>()

  constructor(parts: ContactParts) {
    this.#parts = parts
  }

  get all(): Contact[] {
    return [...this.#contacts.values()]
  }

  /** The addresses of the instances that have recently asked or answered. */
  get remembered(): string[] {
    return this.all.filter((one) => this.#isRemembered(one)).map(({ address }) => address)
  }

  at(address: string): Contact | undefined {
    return this.#contacts.get(address)
  }

  probeResult(address: string): ProbeResult {
    const { answer, answeredAt, askedAt, problem, refusedSince } =
      this.at(address) ?? new Contact(address)
    const now = this.#parts.now()
    const info = now - answeredAt <= probeValidMs ? (answer?.info ?? null) : null
    const isRefused = refusedSince !== null && now - askedAt <= probeValidMs
    return { address, info, problem, refusedMs: isRefused ? now - refusedSince : 0 }
  }

  /** Handles the info in a question. Returns whether an answer has had the same info. */
  called(info: InstanceInfo): boolean {
    if (this.#contacts.size >= callersMax && !this.#contacts.has(info.address)) return false
    const contact = this.#contactAt(info.address)
    contact.calledAt = this.#parts.now()
    const isKnown =
      contact.answer !== null && encodeProbe(contact.answer.info) === encodeProbe(info)
    if (isKnown) contact.confirmedAt = contact.calledAt
    else {
      contact.refusedSince = null
      this.ask(info.address, 0)
    }
    return isKnown
  }

  /** Asks an address, unless that was done within `everyMs`. */
  ask(address: string, everyMs: Milliseconds): void {
    const contact = this.#contactAt(address)
    const now = this.#parts.now()
    if (contact.isAsked || now - contact.askedAt < everyMs) return
    contact.askedAt = now
    contact.isAsked = true
    contact.channel ??= this.#open(contact)
    contact.channel.send(requestOf('admin', 1, { json: encodeProbe(this.#parts.ownInfo()) }))
  }

  /** Asks an address once from that time on. Returns whether that question has ended. */
  hasAsked(address: string, since: Milliseconds): boolean {
    const contact = this.#contactAt(address)
    if (contact.askedAt < since) this.ask(address, 0)
    return !contact.isAsked
  }

  /** Ends late questions and unused connections, and forgets addresses, except those to keep. */
  sweep(isKept: (info: InstanceInfo) => boolean): void {
    const now = this.#parts.now()
    for (const contact of this.all) {
      if (now - contact.askedAt < probeTimeoutMs) continue
      if (contact.isAsked) this.#failed(contact, `no answer within ${probeTimeoutMs / 1000} s`)
      this.#hangUp(contact)
      const isNeeded = contact.answer !== null && isKept(contact.answer.info)
      const isOld = now - contact.askedAt > rememberedMs && !this.#isRemembered(contact)
      if (isOld && !isNeeded) this.#contacts.delete(contact.address)
    }
  }

  close(): void {
    for (const contact of this.all) this.#hangUp(contact)
  }

  #isRemembered({ calledAt, confirmedAt }: Contact): boolean {
    return this.#parts.now() - Math.max(calledAt, confirmedAt) <= rememberedMs
  }

  #contactAt(address: string): Contact {
    const contact = this.at(address) ?? new Contact(address)
    this.#contacts.set(address, contact)
    return contact
  }

  #open(contact: Contact): Channel {
    const { address } = contact
    const channel = this.#parts.openChannel(address, {
      opened: () => {},
      message: (message) => contact.channel === channel && this.#heard(contact, message),
      nonsense: () => contact.channel === channel && this.#failed(contact, 'an invalid answer'),
      closed: (error) => {
        if (contact.channel === channel) this.#failed(contact, error?.message ?? 'it has hung up')
      },
    })
    return channel
  }

  #heard(contact: Contact, message: ClientResponseMessage): void {
    const isOk = message.kind === 'adminResponse' && message.status === 'ok'
    const answer = isOk && contact.isAsked ? parseProbeResponse(message.json) : null
    contact.isPlain = message.status === 'badRequest' || message.status === 'denied'
    if (answer === null) {
      this.#failed(contact, contact.isPlain ? 'it runs without discover' : 'an invalid answer')
      return
    }
    contact.isAsked = false
    contact.problem = null
    contact.refusedSince = null
    contact.answer = answer
    contact.answeredAt = contact.askedAt
    contact.confirmedAt = this.#parts.now()
    this.#parts.answered(contact.address, answer)
  }

  #failed(contact: Contact, problem: string): void {
    contact.problem = problem
    const isRefused = /ECONNREFUSED|connection was refused/.test(problem)
    contact.refusedSince = isRefused ? (contact.refusedSince ?? this.#parts.now()) : null
    this.#hangUp(contact)
  }

  #hangUp(contact: Contact): void {
    const { channel } = contact
    contact.channel = null
    contact.isAsked = false
    channel?.close()
  }
}
