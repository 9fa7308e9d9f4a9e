/** Finds the features that a command needs, so that the leader activates each at its first use. */
import type { FeatureUse } from 'kontiki/internal/state-machine'
import { type Command, decodeCommand, type Step } from './commands.ts'
import { decodeEarlyWrite } from './early-write.ts'
import { revision3 } from './features.ts'
import { featuresOf, type Procedures } from './procedures.ts'
import { isTemporaryDefinition, statementsOf, typedResultMark } from './sql-text.ts'
import { decodeWrapped } from './transaction-commands.ts'

/** A command without these words needs no feature, so most writes need not be decoded here. */
const featureWords = /call|commit|piece|join|temp/i
const searchedBytesMax = 64 * 1024

export function featureUseOf(procedures: Procedures): FeatureUse {
  const additions = featuresOf(procedures)
  const usedBy: FeatureUse['usedBy'] = (bytes, kind) => {
    if (kind !== 'command' || needsNoFeature(bytes)) return []
    try {
      const outer = decodeCommand(decodeEarlyWrite(bytes)?.write ?? bytes)
      const command = outer[0] === 'write' ? decodeWrapped(outer[1]) : outer
      if (command[0] === 'call') return additions.filter((one) => one.startsWith(`${command[1]}@`))
      return needsRevision3(command) ? [revision3] : []
    } catch {
      // A malformed command needs no feature. It fails when it is applied.
      return []
    }
  }
  return { additions, onDemand: [revision3], usedBy }
}

/** Whether a statement's result depends on the feature `revision3`. */
export function dependsOnRevision3(sql: string): boolean {
  return sql.endsWith(typedResultMark) || isTemporaryDefinition(sql)
}

function needsNoFeature({ buffer, byteOffset, length }: Uint8Array): boolean {
  if (length > searchedBytesMax) return false
  const text = Buffer.from(buffer, byteOffset, length).toString('latin1')
  return !featureWords.test(text) && !text.includes(typedResultMark)
}

function needsRevision3(command: Command): boolean {
  switch (command[0]) {
    case 'batch':
      return (command.slice(1) as Step[]).some(([sql]) => dependsOnRevision3(sql))
    case 'migrate':
      return /\btemp/i.test(command[2]) && statementsOf(command[2]).some(dependsOnRevision3)
    case 'commit':
      return command[2].some(([[sql], , unseen]) => unseen !== undefined || dependsOnRevision3(sql))
    default:
      return command[0] === 'piece' || command[0] === 'join'
  }
}
