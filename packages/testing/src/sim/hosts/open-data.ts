/** Opens the data directory of a server, which may be damaged, and connects it to the checkers. */
import type { DataPlan, MemberData } from 'kontiki/internal/member'
import { StorageError } from 'kontiki/internal/storage'
import { WitnessedStorage } from '../disk/witnessed-storage.ts'
import type { WorldServer } from './server.ts'
import type { HostWorld } from './world.ts'

type Open = (changes: Partial<DataPlan>) => MemberData

/** Opens a server's data, and compares it with what the server has acknowledged. */
export function openChecked(world: HostWorld, server: WorldServer, open: Open): MemberData | null {
  const { id, checkers } = server
  const giveUp = (): null => {
    server.mustRejoin = true
    return null
  }
  const data = server.isDamaged ? openDamaged(world, open) : open({})
  if (data === null) return giveUp()
  const recovered = data.storage.recover()
  if (!server.isDamaged) checkers?.restarted(id, recovered)
  else if (checkers?.startsNewLog(id, recovered) === true) {
    world.tell(`${id} copies its log from the others`)
    world.marks.hit('damaged log rebuilt by the cluster')
  } else if ((checkers?.booksDisagree(id, recovered) ?? null) !== null) return giveUp()
  const storage = new WitnessedStorage(data.storage, recovered, {
    saving: (batches) => server.checkers?.saving(id, batches),
    saved: () => server.checkers?.saved(id),
  })
  return { ...data, storage }
}

/** Opens damaged data as an operator would: with `rebuild`, if the error advises that. */
function openDamaged(world: HostWorld, open: Open): MemberData | null {
  for (const rebuild of [false, true]) {
    try {
      return open({ rebuild })
    } catch (error) {
      if (!(error instanceof StorageError)) throw error
      world.tell(error.message)
      if (!error.isRebuildable) return null
    }
  }
  return null
}
