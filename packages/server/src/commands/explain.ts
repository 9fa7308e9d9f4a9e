/**
 * `kontiki explain` reports why a cluster has no leader, why a server is behind, and which votes
 * were refused recently. It also reports the problems of job queues.
 */
import type { Command } from 'commander'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { surveyQueues } from 'kontiki/internal/store/queues/index.js'
import { accessSettings, addressList } from '../cli/arguments.ts'
import { type Paint, printLines } from '../cli/output.ts'
import { type ClusterView, clustersIn, viewOf } from '../diagnosis/cluster-view.ts'
import { type Finding, fault, findingsOf, seconds } from '../diagnosis/findings.ts'
import { queueFindings } from '../diagnosis/queues.ts'
import { quotaLine, storeStatsOf } from '../diagnosis/resources.ts'
import { clientsFor, fetchStatuses, type StatusFlags, statusQueryCommand } from './status.ts'

export function explainCommand(): Command {
  return statusQueryCommand('explain')
    .description(
      'Explains why a cluster has no leader, why a server is behind, and why votes were refused ' +
        'in the last minute. Exit status: 0 if there is no problem, 1 if there is one.',
    )
    .option('--recent', 'also list the recent events of each server')
    .action(async (given: StatusFlags & { readonly recent?: true }) => {
      const reports = await fetchStatuses(
        clientsFor(given),
        addressList(given.servers),
        given.timeout,
      )
      const view = viewOf(reports)
      const found = findingsOf(clustersIn(reports), view)
      // Read the queues only if the cluster works, in which case the first finding is a note.
      if (found[0]?.weight === 'note' && storeStatsOf(view))
        found.push(...(await findQueueProblems(given, view)))
      if (given.json) printLines([JSON.stringify({ findings: found, servers: view.servers })])
      else printLines((paint) => findingLines(found, given.recent ? view : null, paint))
      process.exitCode = found.some(({ weight }) => weight === 'fault') ? 1 : 0
    })
}

/** Returns findings about job queues; none if access is denied or the store does not answer. */
async function findQueueProblems(given: StatusFlags, view: ClusterView): Promise<Finding[]> {
  const settings = { servers: addressList(given.servers), timeoutMs: given.timeout }
  const store = new StoreClient({ ...settings, ...accessSettings(given) })
  const survey = await surveyQueues(store).catch(() => null)
  await store.close()
  const found = survey?.rows.flatMap(queueFindings) ?? []
  const refusesJobs = survey?.rows.length && quotaLine(view)?.shortage === 'fullForJobs'
  return refusesJobs ? [fault(null, 'the queues have no space for new jobs'), ...found] : found
}

/** Formats the findings. Faults are marked with `!`, which is easy to see and to grep. */
function findingLines(
  found: readonly Finding[],
  recent: ClusterView | null,
  paint: Paint,
): string[] {
  const lines = found.map(({ server, weight, text }) => {
    const mark = weight === 'fault' ? paint('red', '!') : ' '
    return `${mark} ${server === null ? '' : `${server} `}${text}`
  })
  return [...lines, ...(recent === null ? [] : recentLines(recent))]
}

function recentLines({ servers }: ClusterView): string[] {
  return servers.flatMap(({ id, status }) =>
    (status?.recent ?? []).map(({ agoMs, text, count }) => {
      const often = count === 1 ? '' : ` (${count} times)`
      return `  ${`-${seconds(agoMs)}`.padStart(8)} ${id} ${text}${often}`
    }),
  )
}
