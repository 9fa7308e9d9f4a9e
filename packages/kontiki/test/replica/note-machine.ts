/** A state machine for tests of whole replicas. */
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import {
  type ByteMachine,
  CommandRefused,
  LocalFailure,
} from '../../src/consensus/state-machine/index.ts'

/** Records commands in their order, and obeys a few of them. */
export class NoteMachine implements ByteMachine {
  notes: string[] = []
  times: number[] = []

  apply(command: Uint8Array, { timeMs }: { timeMs: number }): Uint8Array {
    const text = utf8Decode(command) ?? ''
    if (text === 'refuse') throw new CommandRefused('not this one')
    if (text === 'break') throw new LocalFailure('its own file is damaged')
    this.notes.push(text)
    this.times.push(timeMs)
    if (text === 'throw') throw new Error('cannot finish it')
    return utf8Encode(text === 'long' ? '.'.repeat(5000) : `${text} is number ${this.notes.length}`)
  }

  query(query: Uint8Array): Uint8Array {
    const text = utf8Decode(query) ?? ''
    if (text === 'throw') throw new Error('cannot answer that')
    if (text === 'throw an object') throw Object.create(null)
    if (text === 'nothing') return undefined as never
    if (text === 'text') return 'a text' as never
    return utf8Encode(text === 'long' ? '.'.repeat(5000) : this.notes.join(' '))
  }

  snapshot(): Iterable<Uint8Array> {
    if (this.notes.at(-1) === 'unprintable') throw new Error('cannot write this down')
    return this.notes.map((note) => utf8Encode(note))
  }

  restore(chunks: Iterable<Uint8Array>): void {
    this.notes = [...chunks].map((chunk) => utf8Decode(chunk) ?? '')
  }
}
