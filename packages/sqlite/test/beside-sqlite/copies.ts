/** Runs random programs on plain SQLite and on three copies, whose connections differ. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect } from 'vitest'
import { Database } from '../../src/client/database.ts'
import { decode } from '../../src/engine/values.ts'
import { newFolder } from '../copy.ts'
import { SimulatedCopy } from '../transactions/simulated.ts'
import {
  codeOf,
  type Kind,
  type Outcome,
  type Program,
  procedures,
  rowsOf,
  runProgram,
  scriptOf,
} from './programs.ts'
import { RandomSql, schema } from './random-sql.ts'
import { Reference } from './reference.ts'

const kinds: Kind[] = [
  'statement',
  'batch',
  'batch',
  'procedure',
  'migration',
  'transaction',
  'transaction',
  'rollback',
]

class Copies {
  /** Stays open, and runs the client's estimates and trials. Its log goes to the other copies. */
  readonly #warm = new SimulatedCopy({ procedures })
  readonly #folder = newFolder()
  /** Is opened again before each program. */
  #restarted = new SimulatedCopy({ procedures }, this.#folder)
  /** Begins with a snapshot, and then applies the entries of several programs at once. */
  readonly #restored = new SimulatedCopy({ procedures })
  #entriesInSnapshot = 0
  readonly #migrations: string[] = []

  async run(program: Program): Promise<Outcome> {
    const from = this.#warm.log.length
    const outcome = await (program.kind === 'migration'
      ? this.#migrate(scriptOf(program)).catch(codeOf)
      : runProgram(this.#warm.db, program))
    await this.#restarted.file.close()
    this.#restarted = new SimulatedCopy({ procedures }, this.#folder)
    await this.#expectSameResults(this.#restarted, from, `restarted: ${scriptOf(program)}`)
    return outcome
  }

  async sendSnapshot(): Promise<void> {
    await this.#restored.file.restore((await this.#warm.file.snapshot()).chunks)
    this.#entriesInSnapshot = this.#warm.log.length
  }

  async expectContentOf(reference: Reference): Promise<void> {
    await this.#expectSameResults(this.#restored, this.#entriesInSnapshot, 'from a snapshot')
    const noise = 'SELECT * FROM noise'
    for (const copy of [this.#warm, this.#restarted, this.#restored]) {
      for (const sql of reference.contentQueries()) {
        const { rows } = await copy.db.table(sql)
        expect(rowsOf(rows), sql).toEqual(rowsOf(reference.driver.prepare(sql).all()))
      }
      expect(await copy.rows(noise)).toEqual(await this.#warm.rows(noise))
    }
  }

  async #migrate(script: string): Promise<Outcome> {
    await new Database(this.#warm.route, [...this.#migrations, script]).ready()
    this.#migrations.push(script)
    return []
  }

  async #expectSameResults(copy: SimulatedCopy, from: number, context: string): Promise<void> {
    await copy.apply(this.#warm.log.slice(from))
    const expected = this.#warm.results.slice(from).map((result) => decode(result))
    expect(
      copy.results.splice(0).map((result) => decode(result)),
      context,
    ).toEqual(expected)
  }
}

/** Ends a program before it replaces a dropped table, which Kontiki can refuse unlike SQLite. */
function untilReplacement(program: Program): Program {
  const { statements } = program
  const end = statements.findIndex(({ sql }, at) => {
    const [, name] = /(?:^CREATE TABLE|RENAME TO) (\w+)/.exec(sql) ?? []
    return statements.slice(0, at).some((earlier) => earlier.sql === `DROP TABLE ${name}`)
  })
  return end < 0 ? program : { ...program, statements: statements.slice(0, end) }
}

/** Runs this many statements, not counting failed programs. Odd seeds use the full-text index. */
export async function compareCopies(seed: number, statements: number): Promise<void> {
  const random = new Random(`${seed}`)
  const generator = new RandomSql(random.fork('sql'), { hasFullText: seed % 2 === 1 })
  const reference = new Reference()
  const copies = new Copies()
  expect(await copies.run(schema)).toEqual(reference.run(schema))
  for (let done = 0; done < statements; ) {
    await copies.sendSnapshot()
    for (let i = 0; i < 10; i++) {
      const kind = random.pick(kinds)
      const length = kind === 'statement' ? 1 : random.pick([3, 10, 40])
      const program = untilReplacement(reference.draw(generator, random, kind, length))
      const expected = reference.run(program)
      expect(await copies.run(program), `${kind}: ${scriptOf(program)}`).toEqual(expected)
      if (typeof expected !== 'string') done += program.statements.length
    }
    await copies.expectContentOf(reference)
  }
}
