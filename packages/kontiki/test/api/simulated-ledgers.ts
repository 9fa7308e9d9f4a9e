/**
 * Three simulated servers with an on-disk state machine, whose files a test can change or delete.
 */
import { expect } from 'vitest'
import { SimFolders } from '../../../testing/src/sim/disk/folders.ts'
import { bytesOfNumber, LedgerFiles } from '../../../testing/src/sim/workloads/ledger-files.ts'
import { lostFiles } from '../../src/consensus/state-machine/index.ts'
import { defineDiskMachine } from '../../src/index.ts'
import { Cluster } from './simulated.ts'

export class Ledgers {
  readonly cluster: Cluster
  /** Each has the server, the code and the text. */
  readonly warnings: string[] = []
  /** The servers whose files were quarantined, in that order. */
  readonly replaced: string[] = []
  /** What the files of all servers return from `comparedIndex`. */
  comparedIndex: number | null = null
  readonly #folders = new Map<string, SimFolders<LedgerFiles>>()

  private constructor(cluster: Cluster) {
    this.cluster = cluster
    cluster.adapt = (parts, process) => {
      const { id } = parts.plan
      const machine = defineDiskMachine({ version: 1, open: () => expect.fail() }).create()
      const opener = { schedule: process.after.bind(process), added() {}, restored() {} }
      const machineFiles = this.#foldersOf(id).open({
        machine,
        data: parts.data,
        schedule: opener.schedule,
        open: (files, adapt) => {
          const port = { ...files.port(opener), comparedIndex: () => this.comparedIndex }
          machine.open(adapt(port), files.stored)
        },
        check: (_, isDeleted) => {
          if (isDeleted) throw lostFiles('were deleted')
        },
        quarantining: () => this.replaced.push(id),
      })
      return { ...parts, plan: { ...parts.plan, machine }, data: { ...parts.data, machineFiles } }
    }
  }

  /** Server a leads, and each server has three lines, and a snapshot. */
  static async start(): Promise<Ledgers> {
    const ledgers = new Ledgers(await Cluster.start(3, {}, 0))
    const { cluster } = ledgers
    await ledgers.open('a', 'b', 'c')
    const leader = await cluster.leader()
    await cluster.waitFor('the machine', () => leader.status().features?.active)
    await cluster.admin().transferLeadership('a')
    await ledgers.add(3)
    for (const address of Object.values(cluster.addresses))
      await cluster.admin().takeSnapshot(address)
    return ledgers
  }

  async open(...ids: string[]): Promise<void> {
    for (const id of ids) {
      const server = await this.cluster.open(id, { raft: { trailingEntriesMax: 0 } })
      server.on('warning', ({ code, text }) => this.warnings.push(`${id} ${code} ${text}`))
    }
  }

  /** Adds lines, so slowly that the servers compare their results. */
  async add(count: number): Promise<void> {
    const client = this.cluster.core()
    for (let i = 0; i < count; i++) {
      const result = await new Promise((resolve) => client.request(bytesOfNumber(i), {}, resolve))
      expect(result).toMatchObject({ error: null })
      await this.cluster.sleep(600)
    }
  }

  filesOf(id: string): LedgerFiles {
    return this.#foldersOf(id).own
  }

  loseFiles(id: string): void {
    this.#foldersOf(id).lose()
  }

  #foldersOf(id: string): SimFolders<LedgerFiles> {
    const disk = this.cluster.diskOf(id)
    const folders = this.#folders.get(id) ?? new SimFolders(disk, () => new LedgerFiles(disk))
    this.#folders.set(id, folders)
    return folders
  }

  /** Waits until all running servers have this many lines, and no repair is pending. */
  async reach(lines: number): Promise<void> {
    await this.cluster.waitFor(`${lines} lines`, () => {
      return [...this.cluster.running].every(([id, server]) => {
        return this.filesOf(id).lines.length === lines && !server.status().cluster?.repairs?.pending
      })
    })
  }
}
