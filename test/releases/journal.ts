/** An on-disk state machine that lists its commands with their timestamps and seeds. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { DiskState } from 'kontiki'

export function openJournal(directory: string): DiskState {
  const path = join(directory, 'journal.json')
  const read = (): [number, string][] => {
    return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : []
  }
  const save = (json: string): void => {
    writeFileSync(`${path}.new`, json)
    renameSync(`${path}.new`, path)
  }
  const done = Uint8Array.of(1)
  return {
    stored: () => ({ index: read().at(-1)?.[0] ?? 0, results: read().map(([at]) => [at, done]) }),
    apply({ commands }) {
      const lines = commands.map(({ index, command, dateMs, seed }) => {
        return [index, `${Buffer.from(command)} ${dateMs} ${Buffer.from(seed).toString('hex')}`]
      })
      save(JSON.stringify([...read(), ...lines]))
      return commands.map(() => done)
    },
    query: () => Buffer.from(JSON.stringify(read())),
    sync() {},
    snapshot: () => ({ chunks: [Buffer.from(JSON.stringify(read()))] }),
    restore: async (chunks) => save(await text(chunks)),
    close() {},
  }
}
