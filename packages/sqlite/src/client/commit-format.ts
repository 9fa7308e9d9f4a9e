/** Chooses the format of a commit. It avoids activating `revision3`, which prevents a downgrade. */
import type { OperationSettings } from 'kontiki'
import { type Recorded, toLegacyStatements } from '../engine/commands.ts'
import { SqlError } from '../engine/errors.ts'
import { dependsOnRevision3 } from '../engine/feature-use.ts'
import { isTemporaryDefinition } from '../engine/sql-text.ts'
import { activateRevision3, needsLegacyFormat, type Route } from './route.ts'

/** What the commit needs from its transaction. */
interface Committing {
  /** Returns the statements, with the counters of their last run. */
  recorded(): Recorded[]
  send(statements: readonly Recorded[]): Promise<void>
  /** Runs all statements on the latest state. Throws if the program has seen another result. */
  rerunTrial(): Promise<void>
}

/**
 * At first the entry requires all `changes` and rowids to match, as in earlier releases. After a
 * conflict, a new trial refreshes these values. After a second conflict, the entry requires only
 * the values that the program has read.
 */
export async function commitInOldestFormat(
  route: Route,
  settings: OperationSettings,
  transaction: Committing,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const statements = transaction.recorded()
    try {
      return await transaction.send(toLegacyStatements(statements))
    } catch (error) {
      if (!(error instanceof SqlError) || error.code !== 'CONFLICT') throw error
      const [call, , unseen] = statements[error.statement ?? -1] ?? []
      await requireRevision3(route, settings, call?.[0] ?? '', error.statement)
      if (unseen === undefined) throw error
      await transaction.rerunTrial()
      if (attempt === 1) continue
      return await transaction.send(transaction.recorded()).catch((last) => {
        throw needsLegacyFormat(last) ? error : last
      })
    }
  }
}

/** Activates `revision3` if the SQL needs it, or throws. Trials assume that it is active. */
async function requireRevision3(
  route: Route,
  settings: OperationSettings,
  sql: string,
  position: number | null,
): Promise<void> {
  if (!dependsOnRevision3(sql) || (await activateRevision3(route, settings))) return
  const what = isTemporaryDefinition(sql)
    ? 'temporary objects'
    : "typed results (Prisma's nativeValues, libSQL clients)"
  const remedy = 'all members must be up, and run a release of Kontiki that has them'
  const missing = (await route.missingMembers?.()) ?? ''
  throw new SqlError('NOT_ACTIVE', `${what} are not active yet: ${remedy}${missing}`, position)
}
