/**
 * A database in memory, for `openCluster`. Everything runs at once, and the time and the random
 * numbers follow from the simulation.
 */
import type { ApplyContext, ByteMachine, DiskCalls } from 'kontiki'
import { checkNames } from 'kontiki/internal/base/options.js'
import { Database } from '../client/database.ts'
import type { Route } from '../client/route.ts'
import { checksumOf } from '../engine/checksum.ts'
import { decodeQuery } from '../engine/commands.ts'
import { checkDefinition, type DatabaseDefinition, definitionNames } from '../engine/definition.ts'
import { Engine, ownTables } from '../engine/engine.ts'
import { SqlError } from '../engine/errors.ts'
import { databaseFeatures } from '../engine/features.ts'
import { decodeRequest, isRequest, type Request } from '../engine/requests.ts'
import { isHeld } from '../engine/transaction-commands.ts'
import { answerOrThrow, Trial } from '../engine/trial.ts'
import { Turns } from '../engine/turns.ts'
import {
  decode,
  encode,
  encodeError,
  encodeTable,
  type PackedTable,
  resultBytesMax,
} from '../engine/values.ts'

/** The time of day at the start of a simulation. */
const startMs = Date.UTC(2030, 0, 1)

/** A state machine has no clock in a query, so the simulated time follows each request. */
const timeBytes = 8

/**
 * Its snapshot is the checksum of its content, and the list of its commands. Equal databases can
 * have different files, and a test is short enough to run its commands again.
 */
export class SimulatedDatabase implements ByteMachine {
  readonly #definition: DatabaseDefinition
  readonly #seed: Uint8Array
  #engine: Engine
  #trial: Trial
  readonly #turns = new Turns()
  #history: Uint8Array[] = []
  #dateMs = startMs

  constructor(definition: DatabaseDefinition, seed: number | string) {
    checkNames('database', definition, definitionNames)
    checkDefinition(definition)
    this.#definition = definition
    this.#seed = Buffer.from(String(seed))
    this.#engine = this.#open()
    this.#trial = new Trial(this.#engine)
  }

  apply(command: Uint8Array, { index, timeMs }: Omit<ApplyContext, 'term'>): Uint8Array {
    this.#trial.end()
    this.#history.push(encode([command, index, timeMs]))
    this.#dateMs = startMs + timeMs
    const commands = [{ command, index, dateMs: this.#dateMs, seed: this.#seed }]
    const features = databaseFeatures(this.#definition.procedures ?? {})
    return this.#engine.apply({ commands, features })[0] as Uint8Array
  }

  query(bytes: Uint8Array): Uint8Array {
    if (bytes.length === 0) return bytes
    try {
      if (isRequest(bytes)) {
        const atMs = Buffer.from(bytes.subarray(-timeBytes)).readDoubleBE()
        return encode([this.#answer(decodeRequest(bytes.subarray(0, -timeBytes)), atMs)])
      }
      this.#trial.end()
      const [sql, params, isFirstOnly] = decodeQuery(bytes)
      const table = this.#engine.read(sql, params, isFirstOnly, resultBytesMax, this.#dateMs)
      return encodeTable(table as PackedTable)
    } catch (error) {
      if (error instanceof SqlError) return encodeError(error)
      throw error
    }
  }

  snapshot(): Uint8Array[] {
    this.#trial.end()
    return [checksumOf(this.#engine.connection), ...this.#history]
  }

  restore(chunks: Iterable<Uint8Array>): void {
    this.#engine.connection.close()
    this.#engine = this.#open()
    this.#trial = new Trial(this.#engine)
    this.#history = []
    for (const chunk of [...chunks].slice(1)) {
      const [command, index, timeMs] = decode(chunk) as [Uint8Array, number, number]
      this.apply(command, { index, timeMs })
    }
  }

  /** A trial shares the only connection, so all other work ends the trial first. */
  #answer(request: Request, atMs: number): unknown {
    if (request[0] === 'leave') this.#turns.leave(request[1], atMs)
    if (request[0] === 'take') {
      if (!this.#turns.take(request[1], request[2], atMs)) return 'wait'
      return [0, Math.floor(this.#dateMs), isHeld(this.#engine.connection)]
    }
    if (request[0] !== 'step') return null
    this.#turns.keep(request[1], atMs)
    return answerOrThrow(this.#trial.run(request))
  }

  #open(): Engine {
    const engine = new Engine(':memory:', { ...this.#definition, role: 'alone' })
    engine.connection.driver.exec(ownTables)
    return engine
  }
}

interface SimulatedCluster extends DiskCalls {
  readonly seed: number | string
  readonly nowMs: number
  run(ms: number): Promise<void>
}

/** Returns the database of a simulated cluster. */
export function simulatedCalls(
  cluster: SimulatedCluster,
  definition: DatabaseDefinition,
): Database {
  const query = cluster.query.bind(cluster)
  const route: Route = {
    propose: cluster.propose.bind(cluster),
    query(bytes, settings) {
      if (!isRequest(bytes)) return query(bytes, settings)
      const time = Buffer.alloc(timeBytes)
      time.writeDoubleBE(cluster.nowMs)
      return query(Buffer.concat([bytes, time]), settings)
    },
    // The simulation has its own timeouts, and a real timer would make runs differ.
    timeoutMs: Number.POSITIVE_INFINITY,
    simulation: {
      name: String(cluster.seed).slice(0, 100),
      now: () => cluster.nowMs,
      pause: (ms) => cluster.run(ms),
    },
  }
  return new Database(route, definition.migrations ?? [])
}
