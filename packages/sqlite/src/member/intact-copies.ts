/**
 * A member with damaged pages discards its file only if another voter has an intact one. It asks
 * with a `report` command that has no checksum. Each member whose pages are intact answers with the
 * log index of that request. Answers are read from the log, as the reports table may be damaged.
 */
import type { DiskCalls, DiskMember } from 'kontiki'
import { propose } from '../client/database.ts'
import { decodeCommand } from '../engine/commands.ts'
import { encode } from '../engine/values.ts'
import type { DatabaseFile } from './database-file.ts'

const pageCheckReportId = 'pages'
const reportPrefix = encode(['report', pageCheckReportId, null, null, null]).subarray(0, -3)
const askEveryMs = 5000

export function findIntactCopies(
  calls: DiskCalls,
  server: DiskMember['server'],
  file: DatabaseFile,
): void {
  const report = (sum: string): Promise<unknown> =>
    propose(calls, ['report', pageCheckReportId, server.id, sum, '[]'], { timeoutMs: askEveryMs })
  let askAt = Number.NEGATIVE_INFINITY
  /** The log index of the first request since the damage was found. Older answers do not count. */
  let askedIndex = Number.POSITIVE_INFINITY
  const intact = new Set<string>()
  let isChecking = false
  const checked = (): void => {
    isChecking = false
  }
  file.isReplaceable = () => {
    const others = server.status().voters.filter((id) => id !== server.id)
    if (others.some((id) => intact.has(id))) return true
    if (others.length > 0 && file.runtime.now() >= askAt) {
      askAt = file.runtime.now() + askEveryMs
      report('').catch(() => {})
    }
    return false
  }
  file.onApplied = ({ index, command }, health) => {
    const found = decodeReport(command)
    if (found?.[0] !== 'report') return
    const [, , member, sum] = found
    if (health.damage !== null) {
      if (sum === '') askedIndex = Math.min(askedIndex, index)
      else if (Number(sum) >= askedIndex) intact.add(member)
    } else if (sum === '' && !isChecking) {
      isChecking = true
      health
        .checkPages()
        .then(() => report(String(index)))
        .then(checked, checked)
    }
  }
}

function decodeReport(command: Uint8Array): ReturnType<typeof decodeCommand> | null {
  try {
    return reportPrefix.every((byte, i) => command[i] === byte) ? decodeCommand(command) : null
  } catch {
    // Ignore a malformed command: any client can propose any bytes.
    return null
  }
}
