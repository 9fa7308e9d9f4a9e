/**
 * A data directory that reports the progress of reading it at startup. That reading is synchronous,
 * and happens before the caller can add listeners. So the reports go to a Node diagnostics channel.
 */
import { channel } from 'node:diagnostics_channel'
import { NodeDisk } from '../../cluster/disk/index.ts'
import type { ReadFile, TemporaryFile } from '../../consensus/ports/index.ts'
import { defaultSegmentBytes } from '../../consensus/storage/index.ts'

/** Receives `{ step, doneBytes, totalBytes }`. */
const progressChannel = channel('kontiki:start')

export class ProgressDisk extends NodeDisk {
  /** The file names of the log segments, oldest first. Listed when the first segment is read. */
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

  /** Reports the progress of loading a received snapshot, the only temporary file that is read. */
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
        // Do not report reads of the header, which a running member also makes to check the file.
        if (position > 512)
          progressChannel.publish({ step, doneBytes: position, totalBytes: file.size })
        return file.readNow(position, length, buffer)
      },
      read: (position, length, done) => file.read(position, length, done),
      close: () => file.close(),
    }
  }
}
