// All mutants: wrong versions of our code. Each one is a mistake from a real implementation, or one
// that a reader of the dissertation could make. The text `replace` must occur exactly once in
// `file`, otherwise the run fails, because an outdated list proves nothing. `bug` describes the
// mistake and its effect.

import { mutantsOfAccess } from './access.mjs'
import { mutantsOfTheCore } from './core.mjs'
import { mutantsOfDigests } from './digests.mjs'
import { mutantsOfDiscovery } from './discovery.mjs'
import { mutantsOfDisks } from './disks.mjs'
import { mutantsOfEtcd } from './etcd.mjs'
import { mutantsOfLeadership } from './leadership.mjs'
import { mutantsOfLogOnDisk } from './log-on-disk.mjs'
import { mutantsOfMembership } from './members.mjs'
import { mutantsOfMachinesOnDisk, mutantsOfTransactions } from './on-disk.mjs'
import { mutantsOfOperation } from './operation.mjs'
import { mutantsOfReads } from './reads.mjs'
import { mutantsOfRebuild } from './rebuild.mjs'
import { mutantsOfRepair } from './repair.mjs'
import { mutantsOfSessions } from './sessions.mjs'
import { mutantsOfSlowness } from './slowness.mjs'
import { mutantsOfSnapshots } from './snapshots.mjs'
import { mutantsOfPrograms, mutantsOfTheStore } from './store.mjs'
import { mutantsOfTls } from './tls.mjs'
import { mutantsOfWorkers } from './workers.mjs'

/**
 * @typedef {object} Mutant
 * @property {string} name
 * @property {string} [file]
 * @property {string} [replace]
 * @property {string} [by]
 * @property {{ file: string, replace: string, by: string }[]} [edits] for several changes
 * @property {string} bug
 * @property {object} [overrides] settings of the simulator that differ from the default
 * @property {string[]} [tests] test files or folders that catch it if the simulator cannot
 */

/** In the order of scripts/mutants/README.md. */
export const chapters = [
  { title: 'Elections, the log, and the disk under it:', mutants: mutantsOfTheCore },
  { title: 'Who takes part:', mutants: mutantsOfMembership },
  { title: 'Instances that find each other:', mutants: mutantsOfDiscovery },
  { title: 'Who leads, and how long:', mutants: mutantsOfLeadership },
  { title: 'Certificates:', mutants: mutantsOfTls },
  { title: 'Snapshots:', mutants: mutantsOfSnapshots },
  { title: 'Machines on disk:', mutants: mutantsOfMachinesOnDisk },
  { title: "SQLite's transactions:", mutants: mutantsOfTransactions },
  { title: 'Disks that are full or silent:', mutants: mutantsOfDisks },
  { title: 'Logs that are damaged, and filled again:', mutants: mutantsOfRebuild },
  { title: 'Sessions and the service:', mutants: mutantsOfSessions },
  { title: 'Reads, leases and the client:', mutants: mutantsOfReads },
  { title: 'The store, its watches and leases:', mutants: mutantsOfTheStore },
  { title: 'What programs see of the library:', mutants: mutantsOfPrograms },
  { title: 'Rolling deploys, the quota and backups:', mutants: mutantsOfOperation },
  { title: 'Users and permissions:', mutants: mutantsOfAccess },
  { title: 'Servers whose states have parted:', mutants: mutantsOfDigests },
  { title: 'In place of etcd:', mutants: mutantsOfEtcd },
  { title: 'Workers that share a member:', mutants: mutantsOfWorkers },
  { title: 'Slow links, and leaders that give way:', mutants: mutantsOfSlowness },
  { title: 'Members that repair themselves:', mutants: mutantsOfRepair },
  { title: 'The log on disk, and the memory of a store:', mutants: mutantsOfLogOnDisk },
]

export const mutants = chapters.flatMap((chapter) => chapter.mutants)
