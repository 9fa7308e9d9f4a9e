/** What the status of the servers shows about a deploy: failing migrations, and rollbacks. */
import {
  featuresOfMachine,
  neededFeatures,
} from 'kontiki/internal/consensus/state-machine/index.js'
import type { ClusterView } from './cluster-view.ts'

/** Matches the names of features that a user's program defines, unlike those of Kontiki itself. */
const programFeaturePattern = /^version |@\d+$|(^|\.)(commands|migrate)\./

export function deployLines({ servers, leader }: ClusterView): string[] {
  const programs = servers.flatMap(({ id, status }) =>
    status?.features ? [{ id, ...status.features }] : [],
  )
  const failures = programs.flatMap(({ id, failedMigrations }) => {
    return (failedMigrations ?? []).map(({ problem }) => `${id}: ${problem}`)
  })
  const { active = null, unused = [] } = leader?.features ?? {}
  if (active === null) return failures
  const used = { ...active, names: active.names.filter((name) => !unused.includes(name)) }
  const added = programs.flatMap(({ known }) => neededFeatures(used, known))
  const isRaised = (name: string): boolean => {
    const machine = /^machines\.([\w-]+)@/.exec(name)?.[1]
    return machine === undefined
      ? name.startsWith('version ')
      : featuresOfMachine(machine, used) !== null
  }
  const names = [...new Set(added)].filter((name) => programFeaturePattern.test(name))
  if (names.length === 0) return failures
  const end = names.some(isRaised) ? 'the cluster activates' : 'the first use of'
  const shown = names.map((name) => name.replace(/\bdisk\.(?=.+@\d+$)/, 'procedures.'))
  const kept = used.names.filter((name) => /^machines\.[\w-]+@/.test(name))
  const limit = kept.length === 0 ? '' : `, to a program that has ${kept.join(', ')}`
  return [...failures, `a rollback is possible until ${end} ${shown.join(', ')}${limit}`]
}
