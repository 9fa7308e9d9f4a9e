/**
 * The connections of an instance to the addresses that it probes, and the latest response from
 * each. At most one probe is in progress for each address.
 */
import type { Channel, OpenChannel } from '../../consensus/client/index.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { type ClientResponseMessage, requestOf } from '../../consensus/wire/index.ts'
import { type ProbeResult, probeValidMs } from './bootstrap.ts'
import { isClone, isSameProcess } from './clones.ts'
import {
  addressesMax,
  encodeProbe,
  type InstanceInfo,
  type Probe,
  type ProbeResponse,
  parseProbeResponse,
  type Reachability,
} from './messages.ts'

/** How long an address is remembered after an address look-up last listed it, or listed us. */
const rememberedMs: Milliseconds = 30_000

/** After this time, a probe fails and an idle connection is closed. */
const probeTimeoutMs: Milliseconds = 3000

/** Probes add no contacts beyond this number, because any client can send a probe. */
const contactsMax = 2 * addressesMax

const never = Number.NEGATIVE_INFINITY

export class Contact {
  readonly address: string
  answer: ProbeResponse | null = null
  /** When the probe that got `answer` was sent. */
  answeredAt: Milliseconds = never
  /** When the instance last confirmed `answer.info`, in a response or in a probe of its own. */
  confirmedAt: Milliseconds = never
  /** When the instance at this address last sent a probe to this instance. */
  probeReceivedAt: Milliseconds = never
  /** When our look-up last listed this address, or its instance's look-up listed ours. */
  listedAt: Milliseconds = never
  probeSentAt: Milliseconds = never
  isProbing = false
  /** Whether the server at this address runs without discovery. */
  lacksDiscovery = false
  /** Why the last probe failed; null if it did not fail. */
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
  /** Whether the last look-up has listed an address. */
  readonly isListed: (address: string) => boolean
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

  /**
   * The addresses that our look-up has recently listed, and those of instances whose look-up has
   * listed us. Probes alone do not count, or two instances would remember each other for ever.
   */
  get remembered(): string[] {
    return this.all.filter(({ listedAt }) => this.#isRecent(listedAt)).map(({ address }) => address)
  }

  at(address: string): Contact | undefined {
    return this.#contacts.get(address)
  }

  probeResult(address: string): ProbeResult {
    const { answer, answeredAt, probeSentAt, listedAt, problem, refusedSince } =
      this.at(address) ?? new Contact(address)
    const now = this.#parts.now()
    const isRefused = refusedSince !== null && now - probeSentAt <= probeValidMs
    return {
      address,
      info: now - answeredAt <= probeValidMs ? (answer?.info ?? null) : null,
      members: answer?.directory.members ?? 0,
      problem,
      refusedMs: isRefused ? now - refusedSince : 0,
      pendingMs: answer === null && problem === null ? now - probeSentAt : null,
      isListed: this.#parts.isListed(address),
      isRemembered: this.#isRecent(listedAt),
    }
  }

  /** Handles an incoming probe. Returns whether its `info` matches the sender's last response. */
  called({ info, isListed }: Probe): boolean {
    if (this.#contacts.size >= contactsMax && !this.#contacts.has(info.address)) return false
    const contact = this.#contactAt(info.address)
    contact.probeReceivedAt = this.#parts.now()
    if (isListed) contact.listedAt = contact.probeReceivedAt
    const isKnown = JSON.stringify(contact.answer?.info) === JSON.stringify(info)
    if (isKnown) contact.confirmedAt = contact.probeReceivedAt
    else contact.refusedSince = null
    if (!isKnown || contact.problem !== null) this.ask(info.address, 0)
    return isKnown
  }

  /** Returns the result of the last probe of an instance's address; null if there is none yet. */
  reachability(info: InstanceInfo): Reachability | null {
    const { address } = info
    const { answer = null, problem = null } = this.at(address) ?? {}
    if (problem !== null) return { address, isReached: false }
    return answer && { address, isReached: isSameProcess(answer.info, info) }
  }

  /** Probes an address, unless a probe is pending or was sent within the last `everyMs`. */
  ask(address: string, everyMs: Milliseconds): void {
    const contact = this.#contactAt(address)
    const now = this.#parts.now()
    if (contact.isProbing || now - contact.probeSentAt < everyMs) return
    contact.probeSentAt = now
    contact.isProbing = true
    contact.channel ??= this.#open(contact)
    const probe = { info: this.#parts.ownInfo(), isListed: this.#parts.isListed(address) }
    contact.channel.send(requestOf('admin', 1, { json: encodeProbe(probe) }))
  }

  /** Ensures that a probe was sent to `address` since `since`. Returns whether it has ended. */
  hasProbedSince(address: string, since: Milliseconds): boolean {
    const contact = this.#contactAt(address)
    if (contact.probeSentAt < since) this.ask(address, 0)
    return !contact.isProbing
  }

  /** Fails overdue probes, closes idle connections, and drops old contacts unless `isKept`. */
  sweep(isKept: (info: InstanceInfo) => boolean): void {
    const now = this.#parts.now()
    for (const contact of this.all) {
      const { probeSentAt, probeReceivedAt, confirmedAt, answer } = contact
      if (now - probeSentAt < probeTimeoutMs) continue
      if (contact.isProbing) this.#onError(contact, `no answer within ${probeTimeoutMs / 1000} s`)
      this.#disconnect(contact)
      if (this.#isRecent(Math.max(probeSentAt, probeReceivedAt, confirmedAt))) continue
      if (answer === null || !isKept(answer.info)) this.#contacts.delete(contact.address)
    }
  }

  close(): void {
    for (const contact of this.all) this.#disconnect(contact)
  }

  #isRecent(time: Milliseconds): boolean {
    return this.#parts.now() - time <= rememberedMs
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
      message: (message) => contact.channel === channel && this.#onMessage(contact, message),
      nonsense: () => contact.channel === channel && this.#onError(contact, 'an invalid answer'),
      closed: (error) => {
        if (contact.channel !== channel) return
        const { systemCode } = (error ?? {}) as { systemCode?: unknown }
        this.#onError(contact, error?.message ?? 'it has hung up', systemCode === 'ECONNREFUSED')
      },
    })
    return channel
  }

  #onMessage(contact: Contact, message: ClientResponseMessage): void {
    const isOk = message.kind === 'adminResponse' && message.status === 'ok'
    const answer = isOk && contact.isProbing ? parseProbeResponse(message.json) : null
    contact.lacksDiscovery = message.status === 'badRequest' || message.status === 'denied'
    if (answer === null) {
      this.#onError(
        contact,
        contact.lacksDiscovery ? 'it runs without discover' : 'an invalid answer',
      )
      return
    }
    contact.isProbing = false
    contact.problem = null
    contact.refusedSince = null
    contact.answer = answer
    contact.answeredAt = contact.probeSentAt
    contact.confirmedAt = this.#parts.now()
    if (this.#parts.isListed(contact.address)) contact.listedAt = contact.confirmedAt
    this.#forgetClosed(answer.info)
    this.#parts.answered(contact.address, answer)
  }

  /** Discards the last report of a closed member once that member runs again, at any address. */
  #forgetClosed(info: InstanceInfo): void {
    if (info.isLeaving) return
    for (const contact of this.all) {
      const last = contact.answer?.info
      if (last?.isLeaving !== true || last.isHeld) continue
      if (isClone(last, info) || isSameProcess(last, info)) contact.answer = null
    }
  }

  #onError(contact: Contact, problem: string, isRefused = false): void {
    contact.problem = problem
    contact.refusedSince = isRefused ? (contact.refusedSince ?? this.#parts.now()) : null
    this.#disconnect(contact)
  }

  #disconnect(contact: Contact): void {
    const { channel } = contact
    contact.channel = null
    contact.isProbing = false
    channel?.close()
  }
}
