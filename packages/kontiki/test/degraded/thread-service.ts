/** A real service with each member in a thread, which can freeze, and whose disk can be full. */
import { join } from 'node:path'
import { onTestFinished, type TestContext } from 'vitest'
import { directory } from '../../../../test/harness/built-stores.ts'
import { SmallDisk } from '../../../../test/harness/small-disk.ts'
import { freezeThread, writeModule } from '../worker-link/modules.ts'
import { RealService } from './real-service.ts'
import { machinesOf } from './service.ts'

export class ThreadService extends RealService {
  readonly #context: TestContext
  readonly #disks = new Map<string, SmallDisk>()
  #refill: NodeJS.Timeout | undefined
  #thaw = (): void => {}

  constructor(ports: readonly number[], context: TestContext) {
    super(ports)
    this.#context = context
    const code = `export const machines = (${machinesOf})({ kontiki, sqlite })`
    this.thread = writeModule(code)
  }

  async freeze(id: string): Promise<void> {
    this.#thaw = await freezeThread(this.member(id))
    this.frozen = id
  }

  thaw(): void {
    this.#thaw()
    this.frozen = null
  }

  /** Gives a member a file system of its own, before its start. */
  mountDisk(id: string): void {
    const disk = new SmallDisk(join(directory(), 'disk'), 2 ** 28)
    onTestFinished(() => disk.remove())
    if (!disk.isMounted) this.#context.skip('this user cannot mount a small file system')
    this.#disks.set(id, disk)
  }

  /** Fills a disk, and then the space that the log or the database has reserved on it. */
  async fillDisk(id: string, isLogFull: boolean): Promise<void> {
    const writer = this.member('b')
    const member = this.member(id)
    let fullChecks = 0
    let appliedBefore = 0
    await this.eventually(async () => {
      this.#disks.get(id)?.fill(id)
      if (isLogFull) await writer.delete('x'.repeat(500_000))
      else await writer.machines.db.run('INSERT INTO notes VALUES (zeroblob(1000000))')
      // A member first gets the space of the reserve, and that which a snapshot frees. Meanwhile it
      // is unhealthy, but still serves calls.
      const { lastApplied } = member.server.status()
      const isApplying = lastApplied > appliedBefore
      appliedBefore = lastApplied
      fullChecks = member.health().ok || isApplying ? 0 : fullChecks + 1
      if (fullChecks < 30) throw new Error(`${id} still has space`)
    })
    this.#keepFull(id)
    // The member could answer queries from its own database as long as that lacks no write.
    await writer.machines.db.run("INSERT INTO notes VALUES ('')")
  }

  /** Fills a disk that every commit needs, and each space that its member frees. */
  async fillUntilWritesFail(id: string): Promise<void> {
    await this.eventually(async () => {
      this.#disks.get(id)?.fill(id)
      const write = this.member('a').delete('x'.repeat(500_000), { timeoutMs: 5000 })
      if ((await write.catch(({ code }) => code)) !== 'DISK_FULL') throw new Error('there is space')
    })
    this.#keepFull(id)
  }

  /** With space that it frees later, the member could catch up, and serve all calls again. */
  #keepFull(id: string): void {
    this.#refill = setInterval(() => this.#disks.get(id)?.fill(id), 10)
    onTestFinished(() => clearInterval(this.#refill))
  }

  emptyDisk(id: string): void {
    clearInterval(this.#refill)
    this.#disks.get(id)?.empty(id)
  }

  protected override dataDirOf(id: string): string {
    const disk = this.#disks.get(id)
    return disk ? join(disk.folder, id) : super.dataDirOf(id)
  }
}
