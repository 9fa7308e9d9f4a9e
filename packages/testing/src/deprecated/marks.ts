/** Coverage marks that can also be hit and counted by their names of version 0.1. */
import * as sim from '../sim/index.ts'

const currentNames = {
  'snapshot made needless by entries': 'snapshot made unnecessary by entries',
  'proposal refused for want of room on disk': 'proposal refused because a disk is full',
  'request given up with its leader': 'request lost with its leader',
  'waiting read given up': 'waiting read cancelled',
  'configuration taken back': 'configuration rolled back',
  'removed server told': 'removed server informed',
  'message refused for its incarnation': 'message rejected for its incarnation',
  'emptied server heard though nobody counts on it': 'answer of an emptied server ignored',
  'restart cut off a torn tail': 'restart truncated an unfinished write',
  'restart failed for want of space': 'restart failed on a full disk',
  'restart ended in the middle': 'process ended during its restart',
  'leader handed over for want of space': 'leader with a full disk handed over',
  'damaged log given up': 'damaged log discarded',
  'damage cost an acknowledged tail': 'damage removed acknowledged entries',
} as const

/** The name of a coverage mark, current or from version 0.1. */
export type Mark = sim.Mark | keyof typeof currentNames

function currentName(mark: Mark): sim.Mark {
  const names: Partial<Record<Mark, sim.Mark>> = currentNames
  return names[mark] ?? (mark as sim.Mark)
}

/** Counts how often each coverage mark was hit. Its lists use the current names. */
export class Marks extends sim.Marks {
  override hit(mark: Mark): void {
    super.hit(currentName(mark))
  }

  override count(mark: Mark): number {
    return super.count(currentName(mark))
  }
}

/** The statistics of several runs, added up. */
export class Summary extends sim.Summary {
  override readonly marks: Marks = new Marks()
}
