/**
 * The network of a scenario, which holds every message until a command delivers, drops or repeats
 * it. Links are cut and held separately for each direction. It works for any protocol, because it
 * only looks at a message's sender, receiver and kind.
 */
import type { Message, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { isOn, type Links, type MessageSort, type Selector, selectsAll } from './commands.ts'
import { impossible } from './scenario.ts'
import type { Transcript } from './transcript.ts'

/** The fields of a message that the network uses. */
export interface RoutedMessage {
  readonly from: ServerId
  readonly to: ServerId
  readonly kind: string
}

/** Whether a message of this kind matches `sort`, such as `request`, in a command. */
export type IsOfSort<M extends RoutedMessage> = (sort: MessageSort, kind: M['kind']) => boolean

/** A message in flight. */
export interface Datagram<M extends RoutedMessage = Message> {
  readonly from: ServerId
  readonly to: ServerId
  readonly message: M
  /** Whether the message had to wait until its sender had saved something. */
  readonly afterSave: boolean
  readonly name: string | null
  /** Whether it is only delivered if a command selects it by position or name. */
  readonly isHeld: boolean
}

/** Number of rounds after which a delivery fails, because the network never becomes quiet. */
const roundsMax = 10_000

export class ManualNetwork<M extends RoutedMessage = Message> {
  readonly isOfSort: IsOfSort<M>
  /**
   * Stops a delivery after one round. Set while several commands run as one turn, because the
   * servers answer only after the turn.
   */
  isOneRound = false
  readonly #ids: readonly ServerId[]
  readonly #transcript: Transcript<M>
  readonly #receive: (datagram: Datagram<M>) => void
  /** The messages in flight, oldest first. */
  #datagrams: Datagram<M>[] = []
  #delivered: Datagram<M>[] = []
  #rounds = 0
  readonly #cutLinks = new Set<string>()
  readonly #heldLinks = new Set<string>()

  constructor(
    ids: readonly ServerId[],
    isOfSort: IsOfSort<M>,
    transcript: Transcript<M>,
    receive: (datagram: Datagram<M>) => void,
  ) {
    this.#ids = ids
    this.isOfSort = isOfSort
    this.#transcript = transcript
    this.#receive = receive
  }

  /** The messages in flight. */
  get datagrams(): readonly Datagram<M>[] {
    return this.#datagrams
  }

  /** The messages delivered since {@link countAnew} last reset this list and {@link rounds}. */
  get delivered(): readonly Datagram<M>[] {
    return this.#delivered
  }

  get rounds(): number {
    return this.#rounds
  }

  countAnew(): void {
    this.#delivered = []
    this.#rounds = 0
  }

  /** Sends a message; it is lost if the link is cut. */
  send(message: M, afterSave: boolean): void {
    const { from, to } = message
    if (this.isCut(from, to)) return
    this.#datagrams.push({ from, to, message, afterSave, name: null, isHeld: false })
  }

  // Messages.

  /**
   * Delivers messages in rounds. A round delivers the selected messages that are in flight when it
   * begins. The receiver handles each message completely before the next one is delivered.
   */
  deliver(which: Selector, rounds: number): void {
    const deliveries = this.oneByOne(which, rounds)
    while (deliveries.next().done !== true) {
      // Each `next` delivers the message that the previous one yielded.
    }
  }

  /** Like {@link deliver}, but yields each message just before its delivery. */
  *oneByOne(which: Selector, rounds: number): Generator<Datagram<M>, void> {
    for (let round = 0; round < rounds; round++) {
      const due = this.#deliverable(which, round === 0)
      if (due.length === 0) return
      if (round === roundsMax) throw impossible(`the network is not quiet after ${round} rounds`)
      this.#rounds += 1
      for (const datagram of due) {
        yield datagram
        this.deliverOne(datagram)
      }
      if (this.isOneRound) return
    }
  }

  /** Delivers one message that is in flight. */
  deliverOne(datagram: Datagram<M>): void {
    this.remove(datagram)
    this.#delivered.push(datagram)
    this.#receive(datagram)
  }

  remove(datagram: Datagram<M>): void {
    this.#datagrams = this.#datagrams.filter((other) => other !== datagram)
  }

  drop(which: Selector): void {
    for (const datagram of this.#requireMatching(which)) {
      this.remove(datagram)
      this.#transcript.message(datagram.message, 'lost')
    }
  }

  /**
   * Adds a second copy of each message, after all others. With a name, the copy is held until a
   * command delivers it by that name.
   */
  repeat(which: Selector, name: string | null): void {
    for (const datagram of this.#requireMatching(which)) {
      this.#datagrams.push({ ...datagram, name, isHeld: name !== null })
      const remark = name === null ? 'repeated' : `repeated as "${name}"`
      this.#transcript.message(datagram.message, remark)
    }
  }

  hold(which: Selector, name: string | null): void {
    for (const datagram of this.#requireMatching(which)) {
      const held = { ...datagram, name: name ?? datagram.name, isHeld: true }
      this.#datagrams = this.#datagrams.map((other) => (other === datagram ? held : other))
      this.#transcript.message(datagram.message, name === null ? 'held' : `held as "${name}"`)
    }
  }

  /**
   * Releases held messages and links, so that they are delivered normally again. Messages keep
   * their names.
   */
  release(which: Selector): void {
    if (which.name !== null) this.#requireMatching(which)
    else for (const link of this.#linkKeysOf(which.links)) this.#heldLinks.delete(link)
    this.#datagrams = this.#datagrams.map((datagram) =>
      this.#isSelected(which, datagram) ? { ...datagram, isHeld: false } : datagram,
    )
  }

  /** Whether the message or its link is held. Commands then select it only by position or name. */
  isHeld(datagram: Datagram<M>): boolean {
    return datagram.isHeld || this.#heldLinks.has(linkKey(datagram.from, datagram.to))
  }

  /** Returns the selected messages, oldest first. Position or name select even held messages. */
  matching(which: Selector): readonly Datagram<M>[] {
    const { place } = which
    const all = this.#datagrams.filter((datagram) => this.#isSelected(which, datagram))
    if (which.name !== null) return all
    if (place === null) return all.filter((datagram) => !this.isHeld(datagram))
    const at = place === 'last' ? all.length : place
    return all.slice(Math.max(at - 1, 0), at)
  }

  /** Returns the selected messages. Throws if there are none, unless `which` has no filter. */
  #requireMatching(which: Selector): readonly Datagram<M>[] {
    const selected = this.matching(which)
    if (selected.length > 0 || selectsAll(which)) return selected
    if (which.name !== null) throw impossible(`no message named "${which.name}" is in flight`)
    throw impossible('no such message is in flight, or it is held')
  }

  #isSelected({ links, sort, name }: Selector, datagram: Datagram<M>): boolean {
    if (name !== null) return datagram.name === name
    const { from, to, message } = datagram
    return isOn(links, from, to) && this.isOfSort(sort, message.kind)
  }

  #deliverable(which: Selector, isFirst: boolean): readonly Datagram<M>[] {
    const selected = isFirst ? this.#requireMatching(which) : this.matching(which)
    const due = selected.filter(({ from, to }) => !this.isCut(from, to))
    if (isFirst && selected.length > 0 && due.length === 0 && !selectsAll(which)) {
      throw impossible('these messages are on a link that is cut')
    }
    return due
  }

  // Links.

  holdLinks(links: Links): void {
    for (const link of this.#linkKeysOf(links)) this.#heldLinks.add(link)
  }

  isCut(from: ServerId, to: ServerId): boolean {
    return this.#cutLinks.has(linkKey(from, to))
  }

  cut(links: Links): void {
    for (const link of this.#linkKeysOf(links)) this.#cutLinks.add(link)
  }

  heal(links: Links): void {
    for (const link of this.#linkKeysOf(links)) this.#cutLinks.delete(link)
  }

  /**
   * Cuts all links between different groups. Servers that are in no group form one of their own.
   */
  partition(groups: readonly (readonly ServerId[])[]): void {
    const groupOf = (id: ServerId): number => groups.findIndex((group) => group.includes(id))
    this.#cutLinks.clear()
    for (const from of this.#ids) {
      for (const to of this.#ids)
        if (groupOf(from) !== groupOf(to)) this.#cutLinks.add(linkKey(from, to))
    }
  }

  #linkKeysOf(links: Links): string[] {
    return this.#ids.flatMap((from) =>
      this.#ids.filter((to) => from !== to && isOn(links, from, to)).map((to) => linkKey(from, to)),
    )
  }
}

function linkKey(from: ServerId, to: ServerId): string {
  return `${from}→${to}`
}
