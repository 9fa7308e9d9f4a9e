/** Three members of a database in this process, and their clients. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../../test/harness/waiting.ts'
import {
  connectDatabase,
  type DatabaseClient,
  type DatabaseDefinition,
  type DatabaseMember,
  openDatabase,
} from '../src/index.ts'

const ids = ['a', 'b', 'c']
const timeoutMs = 60_000

export class Members {
  folder = ''
  #servers = ''
  readonly #handles: DatabaseClient[] = []

  async openAll(
    definition: DatabaseDefinition,
  ): Promise<[DatabaseMember, DatabaseMember, DatabaseMember]> {
    this.folder = mkdtempSync(join(tmpdir(), 'kontiki-sqlite-'))
    this.#servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
    const open = (at: number) => this.open(at, definition)
    const all = await Promise.all([open(0), open(1), open(2)])
    await Promise.all(all.map((db) => db.ready()))
    return all
  }

  async open(at: number, definition: DatabaseDefinition): Promise<DatabaseMember> {
    const id = ids[at] as string
    const place = { id, servers: this.#servers, dataDir: join(this.folder, id), bootstrap: true }
    // The members share one event loop, whose pauses must not cause an election.
    const raft = { electionTimeoutMinMs: 1500, electionTimeoutMaxMs: 2500 }
    const db = await openDatabase({ ...place, ...definition, raft, timeoutMs })
    this.#handles.push(db)
    return db
  }

  connect(settings: { timeoutMs?: number; migrations?: string[] } = {}): DatabaseClient {
    const db = connectDatabase({ servers: this.#servers, timeoutMs, ...settings })
    this.#handles.push(db)
    return db
  }

  async close(): Promise<void> {
    await Promise.all(this.#handles.map((db) => db.close()))
    rmSync(this.folder, { recursive: true, force: true })
  }
}
