/** Writes the plain SQLite file of `db.backup`, in any process that shares a member. */
import { readdirSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { DiskMember, OperationSettings } from 'kontiki'
import { isOutOfSpace, noSpaceText } from 'kontiki/internal/base/space.js'
import { removePath, syncPath } from 'kontiki/internal/cluster/disk/index.js'
import { machinesFolder } from 'kontiki/internal/cluster/member/index.js'
import { latestIndex, type Route, startDeadline } from '../client/route.ts'
import type { DriverName } from '../engine/driver.ts'
import { linkTarget } from '../engine/replace-file.ts'
import { refusal } from '../sql/errors.ts'
import { currentFileNumber, sizeOf } from './file-facts.ts'
import { HelperPool, helperProcesses } from './helper-pool.ts'
import { withSystemCode } from './job-queue.ts'

const pollEveryMs = 50

/** Lets a helper write a temporary file, and rename it if `check` does not throw. */
export async function writeBackup(
  source: string,
  path: string,
  helpers: Pick<HelperPool, 'run'>,
  signal: AbortSignal | undefined,
  check = (): void => {},
): Promise<void> {
  const target = linkTarget(path)
  const partial = `${target}.${crypto.randomUUID()}.part`
  try {
    await helpers.run(['backup', partial], signal)
    check()
    await helpers.run(['placeBackup', partial, target], signal)
    await syncPath(dirname(target))
  } catch (error) {
    if (!isOutOfSpace(withSystemCode(error))) throw error
    const message = noSpaceText(path, 'the backup', sizeOf(source))
    throw Object.assign(error as Error, { message })
  } finally {
    for (const ending of ['', '-journal']) await removePath(partial + ending)
  }
}

/** The database of a member that another process runs on this host. */
interface SharedDatabase {
  readonly server: DiskMember['server']
  readonly dataDir: string
  readonly machineName: string
  readonly driver: DriverName | undefined
}

/** Reads the member's file with a helper of this process, so the member can be of any release. */
export async function backupInWorker(
  route: Route,
  { server, dataDir, machineName, driver }: SharedDatabase,
  path: string,
  settings: OperationSettings,
): Promise<void> {
  const deadline = startDeadline(route, settings)
  const index = await latestIndex(route, settings)
  const folder = join(dataDir, machinesFolder, machineName)
  const findFile = (): string => join(folder, `${currentFileNumber(readdirSync(folder))}.sqlite`)
  const source = findFile()
  const { ino } = statSync(source)
  // Wait for a new status: the last one could describe a file that a repair has since discarded.
  const earlier = server.status()
  for (let status = earlier; ; status = server.status()) {
    if (status !== earlier && status.role !== 'stopped' && status.lastApplied >= index) break
    if (deadline.isOver) throw deadline.error('this server has not applied the latest writes yet')
    await deadline.pause(pollEveryMs)
  }
  const helpers = new HelperPool(() => helperProcesses({ driver })(source), route.runtime)
  try {
    await writeBackup(source, path, helpers, settings.signal, () => {
      if (statSync(findFile()).ino === ino) return
      throw refusal('a backup', 'the member has replaced its database meanwhile; try again')
    })
  } finally {
    await helpers.close()
  }
}
