/** Describes a database with damaged pages, which a member keeps until it finds an intact copy. */
import type { MachineStats } from '../../consensus/state-machine/index.ts'

/** Returns the warning's text after the member's name; null if no pages are damaged. */
export function damagedPagesIn(stats: MachineStats): string | null {
  const key = Object.keys(stats).find((name) => /(^|\.)damagedPages$/.test(name))
  if (key === undefined) return null
  const remedy = 'start a voter with an intact copy, or restore a backup'
  return `has found no intact copy of its damaged database: ${stats[key]}; ${remedy}`
}
