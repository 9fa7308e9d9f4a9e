/** How an on-disk state machine of another package works with a store's member in a thread. */
import type { DiskMember } from '../machines/index.ts'
import type { MemberThread } from './member-thread.ts'
import type { ThreadCalls } from './serve-thread.ts'

/** The function `name` of `module` defines a state machine from plain `settings`. */
export type MachineRecipe = readonly [module: string, name: string, settings: unknown]

/** The state machines that a thread can define again without a module of the program. */
export const machineRecipes: WeakMap<object, () => MachineRecipe> = new WeakMap()

export type OfferingThread = Pick<MemberThread, 'call' | 'initial' | 'isClosed'>

export interface ThreadedMember extends DiskMember {
  /** The name of the state machine in a store whose member runs elsewhere. */
  readonly machineName?: string
  /** Only in the member's thread: offers functions and plain data to the main thread. */
  readonly offer?: (calls: ThreadCalls, initial: unknown) => void
  /** Calls back with that offer once this process runs the member in a thread. */
  readonly whenInThread?: (use: (thread: OfferingThread) => void) => void
}
