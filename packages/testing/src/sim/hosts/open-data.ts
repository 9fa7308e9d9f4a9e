/** Opens the data directory of a server, which may be damaged, and connects it to the checkers. */

import { type MemberData, withStorage } from 'kontiki/internal/cluster/member/index.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import { ObservedStorage } from '../disk/observed-storage.ts'
import { checking } from './checks.ts'
import { inspectDisk } from './damage-files.ts'
import type { WorldServer } from './server.ts'
import type { HostWorld } from './world.ts'

/** Wraps the storage, so that each opened log is checked against the server's acknowledgements. */
export function withCheckers(world: HostWorld, server: WorldServer, data: MemberData): MemberData {
  const { id } = server
  return withStorage(data, (storage) => {
    const recovered = storage.recover()
    if (world.faults.mayHaveLostData(server.name)) checkDamaged(world, server, recovered)
    else server.checkers?.restarted(id, recovered)
    return new ObservedStorage(storage, recovered, {
      saving: (batches) => server.checkers?.saving(id, batches),
      saved: () => server.checkers?.saved(id),
    })
  })
}

/** Checks that a damaged server starts a rebuild, or still has all that it has acknowledged. */
function checkDamaged(world: HostWorld, { id, checkers }: WorldServer, recovered: Recovered): void {
  if (checkers === null) return
  if (checkers.startsNewLog(id, recovered)) {
    requireCompleteLogElsewhere(world, id, checkers.ledger.lastIndex)
    world.tell(`${id} copies its log from the others`)
    world.marks.hit('damaged log rebuilt by the cluster')
    return
  }
  // The damage may have destroyed the newest snapshot. The log must then follow an older one.
  checkers.snapshotLost(id)
  checkers.restarted(id, recovered)
}

/** Fails the run if a server discards its log while no other log has all committed entries. */
function requireCompleteLogElsewhere(world: HostWorld, id: string, commitIndex: number): void {
  const isKept = world.servers.some((other) => {
    if (other.id === id) return false
    // A running server's log counts even if its files are damaged: it rewrites them from memory.
    const lastIndex = other.state?.log.lastIndex ?? inspectDisk(other.disk).log.value?.lastIndex
    return (lastIndex ?? 0) >= commitIndex
  })
  if (checking('a repair keeps the last intact copy') && !isKept)
    world.fail('last whole copy is kept', `${id} discards the last log with entry ${commitIndex}`)
}
