/** Opens a stopped server's directory, as an operator's tool does. Writes take no time. */
import { assert } from 'kontiki/internal/base/assert.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type ClusterRecord,
  openSegmentedLog,
  type SegmentedLog,
  writeClusterRecord,
} from 'kontiki/internal/consensus/storage/index.js'
import { DiskSession } from '../disk/session.ts'
import type { SimHost } from './sim-host.ts'

function runAsMicrotask(callback: () => void): void {
  void Promise.resolve().then(callback)
}

export class DirectoryTools {
  readonly #server: SimHost
  readonly #random: Random
  readonly #segmentBytes: number
  #logId: SegmentedLog['logId'] | null = null

  constructor(server: SimHost, random: Random, segmentBytes: number) {
    this.#server = server
    this.#random = random
    this.#segmentBytes = segmentBytes
  }

  openLog(incarnation?: number): SegmentedLog {
    assert(!this.#server.isUp, 'a server whose files a tool opens is down')
    const log = openSegmentedLog(this.#toolSession(), {
      identity: { serverId: this.#server.id, servers: [] },
      incarnation,
      checksum: crc32,
      random: this.#random,
      soon: runAsMicrotask,
      segmentBytes: this.#segmentBytes,
      reserveBytes: 0,
      boundsTerms: this.#toolSession().list().includes('terms.json'),
    })
    this.#logId = log.logId
    return log
  }

  /** Writes the cluster's id and initial members for the log that `openLog` last opened. */
  writeRecord(record: ClusterRecord): void {
    assert(this.#logId !== null, 'a record is written after its log')
    writeClusterRecord(this.#toolSession(), this.#logId, record, crc32)
  }

  #toolSession(): DiskSession {
    return new DiskSession(this.#server.disk, (_delayMs, callback) => runAsMicrotask(callback))
  }
}
