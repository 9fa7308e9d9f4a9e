/** Checks that a transaction is all or nothing, whichever of its statements meets a fault. */
import { KontikiError } from 'kontiki'
import { expect, test } from 'vitest'
import { decodeRequest } from '../../src/engine/requests.ts'
import { decode } from '../../src/engine/values.ts'
import type { Database } from '../../src/index.ts'
import type { Untyped } from '../orm-libraries.ts'
import { SimulatedCopy } from '../transactions/simulated.ts'
import type { Subject } from './subjects.ts'

const schema = `CREATE TABLE price (amount); INSERT INTO price VALUES (0); CREATE TABLE log (step)`
const wholeLog = ['first', 'nested', 'innermost', 'last']
const ignore = () => {}

/** A transaction with savepoints, which catches every error and goes on. */
async function stubbornWork(tx: Subject): Promise<void> {
  const log = (own: Subject, step: string) => own.all(`INSERT INTO log VALUES ('${step}')`)
  await tx.all('SELECT amount FROM price').catch(ignore)
  await log(tx, 'first').catch(ignore)
  const kept = tx.transaction(async (nested) => {
    await log(nested, 'nested').catch(ignore)
    await nested.transaction((innermost) => log(innermost, 'innermost')).catch(ignore)
  })
  await kept.catch(ignore)
  const undone = tx.transaction(async (nested) => {
    await log(nested, 'undone').catch(ignore)
    throw new Error('undo')
  })
  await undone.catch(ignore)
  await log(tx, 'last').catch(ignore)
}

type Send = () => Promise<Uint8Array>

/** Each fault hits one request: a log entry, or the trial of a statement. */
const faults = {
  CONFLICT: async (send: Send, copy: SimulatedCopy) => {
    await copy.write('UPDATE price SET amount = amount + 1')
    return await send()
  },
  TIMEOUT: async () => {
    throw new KontikiError('TIMEOUT', 'notApplied', 'no leader has answered')
  },
  ANSWER_LOST: async (send: Send, _: SimulatedCopy, isEntry: boolean) => {
    await send()
    const outcome = isEntry ? 'unknown' : 'notApplied'
    throw new KontikiError('ANSWER_LOST', outcome, 'the connection was lost')
  },
}

/** Returns the code and outcome from the place where the library's documentation has them. */
function reportOf(error: Untyped): { code: unknown; outcome: unknown } {
  const places = [error, error.cause, error.parent, error.meta?.driverAdapterError]
  const own = places.find((place) => place?.outcome !== undefined)
  const code = own?.code ?? error.code
  return { code: code === 'P2034' ? 'CONFLICT' : code, outcome: (own ?? error.meta)?.outcome }
}

/** Defines the tests of one adapter. `report` translates its errors to Kontiki's terms. */
export function testAtomicity(
  open: (db: Database) => Subject | Promise<Subject>,
  report: (error: Untyped, fault: string) => { code: unknown; outcome: unknown } = reportOf,
): void {
  test.each(Object.entries(faults))('all or nothing, with %s at each step', async (code, fault) => {
    const copy = new SimulatedCopy({ migrations: [schema] })
    await copy.db.ready()
    let stepsLeft = Infinity
    let hasSentCommit = false
    const step = (send: Send, isEntry = false) =>
      --stepsLeft === 0 ? fault(send, copy, isEntry) : send()
    const { query, propose } = copy.route
    const isStep = (bytes: Uint8Array) => bytes.length > 0 && /^steps?$/.test(`${kindOf(bytes)}`)
    const subject = await open(
      copy.connect({
        query: (...all) => (isStep(all[0]) ? step(() => query(...all)) : query(...all)),
        propose: (...all) => {
          hasSentCommit ||= (decode(all[0]) as unknown[])[0] === 'commit'
          return step(() => propose(...all), true)
        },
      }),
    )
    let failures = 0
    for (let faultyStep = 1; stepsLeft <= 0 || faultyStep === 1; faultyStep++) {
      stepsLeft = faultyStep
      hasSentCommit = false
      let runs = 0
      const work = (tx: Subject) => stubbornWork(tx).finally(() => runs++)
      const error = await subject.transaction(work).then(ignore, (thrown: unknown) => thrown)
      const log = ((await copy.rows('SELECT step FROM log')) as string[][]).flat()
      await copy.write('DELETE FROM log')
      const place = `a fault at step ${faultyStep}`
      if (error !== undefined || runs > 1) failures += 1
      if (error === undefined) expect(log, place).toEqual(wholeLog)
      else {
        const outcome = code === 'ANSWER_LOST' && hasSentCommit ? 'unknown' : 'notApplied'
        expect(report(error, code), place).toEqual({ code, outcome })
        expect(outcome === 'unknown' ? [[], wholeLog] : [[]], place).toContainEqual(log)
      }
    }
    // The transaction has six statements of its own, and at least four for its savepoints.
    expect(failures).toBeGreaterThanOrEqual(10)
  })
}

function kindOf(bytes: Uint8Array): string | null {
  try {
    return decodeRequest(bytes).kind
  } catch {
    // A plain query is not a request.
    return null
  }
}
