/** One server's copy of a database, driven by a test instead of a log. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { Database } from '../src/client/database.ts'
import type { Route } from '../src/client/route.ts'
import type { Command } from '../src/engine/commands.ts'
import type { DatabaseDefinition } from '../src/engine/definition.ts'
import type { Work } from '../src/engine/engine.ts'
import { databaseFeatures } from '../src/engine/features.ts'
import { decodeResponse, encode } from '../src/engine/values.ts'
import { DatabaseFile } from '../src/member/database-file.ts'

export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-sqlite-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

export class Copy {
  readonly file: DatabaseFile
  readonly route: Route
  readonly db: Database
  readonly log: Work['commands'][number][] = []
  readonly results: Uint8Array[] = []
  features: string[]
  #applying: Promise<unknown> | null = null

  constructor(
    definition: DatabaseDefinition = {},
    folder = newFolder(),
    file = new DatabaseFile(folder, definition),
  ) {
    onTestFinished(() => file.close())
    this.file = file
    this.features = databaseFeatures(definition.procedures ?? {})
    let proposed = 0
    const propose = async (command: Uint8Array): Promise<Uint8Array> => {
      const index = (this.#applying === null ? file.stored().index : proposed) + 1
      proposed = index
      const dateMs = Date.UTC(2001, 1, 3, 4, 5, 6, 789)
      await this.apply([{ command, index, dateMs, seed: Uint8Array.of(1) }])
      return this.results[this.log.findLastIndex((one) => one.index === index)] as Uint8Array
    }
    const query = async (bytes: Uint8Array) => file.query(bytes)
    this.route = { propose, query, timeoutMs: 60_000, runtime: file.runtime, copy: null }
    this.db = new Database(this.route, definition.migrations ?? [])
  }

  /** Applies entries in as few transactions as the database likes. */
  async apply(entries: Work['commands']): Promise<void> {
    const applying = this.#applying?.then(() => this.#apply(entries)) ?? this.#apply(entries)
    this.#applying = applying
    await applying.finally(() => {
      if (this.#applying === applying) this.#applying = null
    })
  }

  async #apply(entries: Work['commands']): Promise<void> {
    for (let done = 0; done < entries.length; ) {
      const batch = { commands: entries.slice(done), features: this.features, version: 1 }
      const results = await this.file.apply(batch)
      this.results.push(...results.map((result) => Buffer.from(result)))
      done += results.length
    }
    this.log.push(...entries)
  }

  /** Applies a command as the next entry, without a trial. */
  async propose(command: Command): Promise<unknown> {
    const index = this.file.stored().index + 1
    await this.apply([{ command: encode(command), index, dateMs: 0, seed: Uint8Array.of(1) }])
    return decodeResponse(this.results.at(-1) as Uint8Array)
  }

  /** Applies a batch as the next entry, without a trial. */
  write(...statements: string[]): Promise<unknown> {
    return this.propose(['batch', ...statements.map((sql) => [sql, [], null] as const)])
  }

  async rows(sql: string): Promise<unknown> {
    return (await this.db.table(sql)).rows
  }
}
