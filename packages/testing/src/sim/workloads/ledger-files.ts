/**
 * An on-disk state machine for the simulator: a list of serial numbers. It gives only the minimum
 * guarantees that `DiskState` requires. A power failure removes any number of the batches since the
 * last sync, and results are deleted as early as allowed. Its calls are as slow as the simulated
 * disk, and hang or fail when the disk does.
 */
import { noBytes, utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { LogIndex } from 'kontiki/internal/consensus/raft/index.js'
import type {
  DiskPort,
  Done,
  StoredCommands,
} from 'kontiki/internal/consensus/state-machine/index.js'
import type { Schedule, SimDisk } from '../disk/disk.ts'

type LedgerLine = readonly [index: LogIndex, serial: number]

/** A marker at the end of a snapshot, which passes hidden damage on to the receiver. */
const hiddenDamageMarker: LedgerLine = [0, 0]

export const bytesOfNumber = (number: number): Uint8Array => utf8Encode(String(number))

export const numberIn = (bytes: Uint8Array): number => Number(utf8Decode(bytes))

/** The process that has opened the files. */
interface OwningProcess {
  readonly schedule: Schedule
  /** Called for each command added to the list, with the program version that executed it. */
  added(serial: number, version: number): void
  restored(): void
}

/** The simulated files of the ledger, an append-only list of commands. They outlive processes. */
export class LedgerFiles {
  lines: LedgerLine[] = []
  /** A fault of these files only, not of the log: writes fail for lack of space, or hang. */
  storageFault: 'full' | 'hung' | null = null
  /** Undetectable damage, which spreads with snapshots. While `showing`, all results are wrong. */
  silentDamage: 'hidden' | 'showing' | null = null
  /** The lengths that the list may have after a power failure, starting with the durable one. */
  #lengthsAfterPowerLoss = [0]
  #resultsDroppedThrough: LogIndex = 0
  readonly #disk: SimDisk

  constructor(disk: SimDisk) {
    this.#disk = disk
  }

  get stored(): StoredCommands {
    const results = this.lines.map(([index], at) => [index, bytesOfNumber(at + 1)] as const)
    const kept = results.filter(([index]) => index > this.#resultsDroppedThrough)
    return { index: this.lines.at(-1)?.[0] ?? 0, results: kept }
  }

  /** Drops a random number of unsynced batches. Returns the number of lost lines. */
  losePower(): number {
    const length = this.#disk.random.pick(this.#lengthsAfterPowerLoss)
    this.#lengthsAfterPowerLoss = [length]
    return this.lines.splice(length).length
  }

  /** Opens the files for a process. */
  port({ schedule, added, restored }: OwningProcess): DiskPort {
    const disk = this.#disk
    const { random } = disk
    const call = <Value>(delayMs: number, done: Done<Value>, bytes: number, work: () => Value) => {
      const finish = (): void => {
        if (bytes > 0 && disk.lacksSpaceFor(bytes))
          done({ error: disk.error('ENOSPC', 'in the ledger') })
        else if (bytes > 0 && disk.takeFailure())
          done({ error: disk.error('EIO', 'in the ledger') })
        else callWithResultOf(work, done)
      }
      const abandon = (): void => void (random.chance(0.5) && callWithResultOf(work, () => {}))
      if (delayMs === 0) finish()
      else disk.begin({ schedule, finish, abandon }, delayMs)
    }
    const briefMs = (): number => (random.chance(0.5) ? 0 : disk.syncMs())
    const port: DiskPort = {
      apply: (batch, done) => {
        if (this.storageFault === 'full')
          return done({ error: disk.error('ENOSPC', 'in the ledger') })
        if (this.storageFault === 'hung') return schedule(100, () => port.apply(batch, done))
        const { commands, version } = batch
        const first = commands.slice(0, random.pick([1, 2, 256, 256]))
        call(briefMs(), done, 512, () => {
          const results = first.map(({ index, command }) => {
            this.lines.push([index, numberIn(command)])
            added(numberIn(command), version)
            return bytesOfNumber(this.silentDamage === 'showing' ? 0 : this.lines.length)
          })
          this.#lengthsAfterPowerLoss.push(this.lines.length)
          return results
        })
      },
      query: (_, done) => call(briefMs(), done, 0, () => bytesOfNumber(this.lines.length)),
      sync: (forgetThrough, done) => {
        const { length } = this.lines
        this.#resultsDroppedThrough = forgetThrough
        call(disk.syncMs(), done, 512, () => {
          this.#lengthsAfterPowerLoss = this.#lengthsAfterPowerLoss.filter((end) => end >= length)
        })
      },
      snapshot: (done) => {
        call(briefMs(), done, 0, () => {
          const rest =
            this.silentDamage === null ? [...this.lines] : [...this.lines, hiddenDamageMarker]
          const chunk = () =>
            rest.length > 0 ? utf8Encode(JSON.stringify(rest.splice(0, 100))) : null
          return {
            bytes: 0,
            next: (read) => call(briefMs(), read, 0, chunk),
            close: (closed) => call(briefMs(), closed, 0, () => {}),
          }
        })
      },
      restore: (chunks, done) =>
        call(20 * disk.syncMs(), done, 512, () => this.#restore(chunks, restored)),
      describe: () => ({}),
      stamp: () => ({ dateMs: 0, seed: noBytes }),
    }
    return port
  }

  #restore(chunks: Iterable<Uint8Array>, restored: () => void): StoredCommands {
    this.lines = [...chunks].flatMap((chunk): LedgerLine[] => JSON.parse(utf8Decode(chunk) ?? ''))
    this.silentDamage = this.lines.at(-1)?.[0] === hiddenDamageMarker[0] ? 'hidden' : null
    if (this.silentDamage !== null) this.lines.pop()
    this.#lengthsAfterPowerLoss = [this.lines.length]
    this.#resultsDroppedThrough = this.stored.index
    restored()
    return this.stored
  }
}

function callWithResultOf<Value>(work: () => Value, done: Done<Value>): void {
  let value: Value
  try {
    value = work()
  } catch (error) {
    done({ error })
    return
  }
  done({ value })
}
