/** What the status of the servers shows about a deploy: failing migrations, and the way back. */
import { type Features, neededFeatures } from 'kontiki/internal/state-machine'
import type { ClusterView } from './cluster-view.ts'

/** The features that come from a program, and not from its release of Kontiki. */
const ofProgram = /^version |@\d+$|(^|\.)(commands|migrate)\./

export function deployLines({ servers, leader }: ClusterView): string[] {
  const programs = servers.flatMap(({ id, status }) =>
    status?.features ? [{ id, ...status.features }] : [],
  )
  const failures = programs.flatMap(({ id, failedMigrations }) => {
    return (failedMigrations ?? []).map(({ problem }) => `${id}: ${problem}`)
  })
  const active: Features | null = leader?.features?.active ?? null
  if (active === null) return failures
  const inactive = programs.flatMap(({ known }) => neededFeatures(active, known))
  const names = [...new Set(inactive)].filter((name) => ofProgram.test(name))
  if (names.length === 0) return failures
  return [...failures, `a rollback is possible until the cluster activates ${names.join(', ')}`]
}
