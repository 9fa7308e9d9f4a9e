/**
 * An on-disk state machine for tests: a list of texts in one file, with a line of JSON for each
 * batch. It reads the whole file at its start, so it suits small states only.
 */
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { DiskBatch, DiskState } from 'kontiki'

export interface Note {
  readonly index: number
  readonly text: string
  readonly dateMs: number
  readonly seed: string
}

export class Notebook implements DiskState {
  readonly path: string
  notes: Note[] = []
  /** The batches of this run, and its other calls. */
  readonly batches: DiskBatch[] = []
  readonly calls: string[] = []
  /** Called before a batch, a query or a sync. It can throw, or return a promise. */
  before: (call: string) => unknown = () => {}

  constructor(directory: string) {
    this.path = join(directory, 'notes')
  }

  stored() {
    const lines = existsSync(this.path) ? readFileSync(this.path, 'utf8').split('\n') : []
    this.notes = lines.flatMap((line) => JSON.parse(line || '[]'))
    const results = this.notes.map(({ index }, at) => [index, bytesOf(at + 1)] as const)
    const { index = 0, seed = '' } = this.notes.at(-1) ?? {}
    return { index, results, lastSeed: Buffer.from(seed, 'hex') }
  }

  /** The result of a command is the number of notes. */
  apply(batch: DiskBatch) {
    return this.#after('apply', () => {
      this.batches.push(batch)
      const notes = batch.commands.map(({ index, command, dateMs, seed }) => {
        return { index, text: textOf(command), dateMs, seed: Buffer.from(seed).toString('hex') }
      })
      appendFileSync(this.path, `${JSON.stringify(notes)}\n`)
      return notes.map((note) => bytesOf(this.notes.push(note)))
    })
  }

  query() {
    return this.#after('query', () => bytesOf(this.notes.map(({ text }) => text).join()))
  }

  sync() {
    return this.#after('sync', () => void this.calls.push('sync'))
  }

  snapshot() {
    this.calls.push('snapshot')
    const notes = [...this.notes]
    async function* chunks() {
      for (const note of notes) yield await nextTurn(bytesOf(`${JSON.stringify([note])}\n`))
    }
    return { chunks: chunks() }
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.calls.push('restore')
    writeFileSync(`${this.path}.new`, '')
    for await (const chunk of chunks) appendFileSync(`${this.path}.new`, chunk)
    renameSync(`${this.path}.new`, this.path)
  }

  describe() {
    return { notes: this.notes.length }
  }

  close(): void {
    this.calls.push('close')
  }

  #after<Value>(call: string, action: () => Value): Value | Promise<Value> {
    const waiting = this.before(call)
    return waiting instanceof Promise ? waiting.then(action) : action()
  }
}

export const bytesOf = (value: string | number): Uint8Array => Buffer.from(String(value))

export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
