/**
 * A data directory that reports how far a start has read it. A start reads synchronously, before
 * the caller has a server to listen to. So the reports go to a diagnostics channel of Node.
 */
import { channel } from 'node:diagnostics_channel'
import { NodeDisk } from '../disk/index.ts'
import type { ReadFile, TemporaryFile } from '../ports/index.ts'
import { defaultSegmentBytes } from '../storage/index.ts'

/** Receives `{ step, doneBytes, totalBytes }`. */
const progressChannel = channel('kontiki:start')

export class ProgressDisk extends NodeDisk {
  /** The names of the segments when the first one was read, oldest first. */
  #segments: string[] | null = null
  #checkedSnapshot: string | null = null

  override read(name: string): Uint8Array {
    if (progressChannel.hasSubscribers && name.endsWith('.log')) {
      this.#segments ??= this.list()
        .filter((one) => one.endsWith('.log'))
        .sort()
      // The sizes of the other segments are not known yet.
      const doneBytes = Math.max(0, this.#segments.indexOf(name)) * defaultSegmentBytes
      const totalBytes = this.#segments.length * defaultSegmentBytes
      progressChannel.publish({ step: 'checking the log', doneBytes, totalBytes })
    }
    return super.read(name)
  }

  /** Reports how much of a received snapshot was read back. No other temporary file is read. */
  override createTemporary(temporary: string): TemporaryFile {
    const file = super.createTemporary(temporary)
    if (!progressChannel.hasSubscribers) return file
    let totalBytes = 0
    return {
      write: (bytes, position, done) => {
        totalBytes = Math.max(totalBytes, position)
        file.write(bytes, position, done)
      },
      read: (position, length) => {
        progressChannel.publish({ step: 'loading the snapshot', doneBytes: position, totalBytes })
        return file.read(position, length)
      },
      sync: (done) => file.sync(done),
      publish: (name, done) => file.publish(name, done),
      close: () => file.close(),
    }
  }

  override openToRead(name: string): ReadFile {
    const file = super.openToRead(name)
    if (!progressChannel.hasSubscribers || !name.endsWith('.snap')) return file
    const step = name === this.#checkedSnapshot ? 'loading the snapshot' : 'checking the snapshot'
    this.#checkedSnapshot = name
    return {
      size: file.size,
      readNow: (position, length, buffer) => {
        // A running member reads only the header in this way, to check it.
        if (position > 512)
          progressChannel.publish({ step, doneBytes: position, totalBytes: file.size })
        return file.readNow(position, length, buffer)
      },
      read: (position, length, done) => file.read(position, length, done),
      close: () => file.close(),
    }
  }
}
