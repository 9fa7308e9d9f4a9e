/** A file of JSON lines that only grows. An interrupted run continues from its records. */
import { appendFileSync, existsSync, readFileSync, truncateSync } from 'node:fs'

export class Journal<Entry> {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  /** Returns all entries. A partly written last line is truncated. */
  read(): Entry[] {
    if (!existsSync(this.path)) return []
    const bytes = readFileSync(this.path)
    const length = bytes.lastIndexOf('\n') + 1
    truncateSync(this.path, length)
    const lines = bytes.toString('utf8', 0, length).split('\n').slice(0, -1)
    return lines.map((line) => JSON.parse(line))
  }

  add(entry: Entry): void {
    appendFileSync(this.path, `${JSON.stringify(entry)}\n`)
  }
}
