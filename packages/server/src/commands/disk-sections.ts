/** Finds the on-disk state machines in the content of a snapshot. */
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import type { LogIndex } from 'kontiki/internal/consensus/raft/index.js'
import {
  diskFeature,
  jsonCodec,
  SectionReader,
  SnapshotError,
} from 'kontiki/internal/consensus/state-machine/index.js'

/** What a snapshot records about the files of a state machine. */
export interface FileMark {
  /** The last command that the files must contain. */
  readonly index: LogIndex
  readonly hasFiles: boolean
  /** The first bytes of the random seed in the command at `index`, which identify that command. */
  readonly seed?: readonly number[]
}

export interface DiskSection {
  readonly name: string
  readonly features: readonly string[]
  readonly mark: FileMark
  /** The content of the files. It can be read only until the next section is requested. */
  readonly chunks: Iterable<Uint8Array>
}

export function* diskSections(content: Iterable<Uint8Array>): Generator<DiskSection> {
  const reader = new SectionReader(content)
  try {
    for (let section = 0; !reader.isAtEnd; section++) {
      const chunks = reader.section()
      const rest = chunks[Symbol.iterator]()
      const next = (): Uint8Array => rest.next().value?.slice() ?? new Uint8Array()
      const name = section > 1 ? utf8Decode(next()) : 'main'
      const head = decodeHead([next(), next()])
      if (name !== null && head !== null) yield { name, ...head, chunks }
      while (!rest.next().done);
    }
  } catch (error) {
    // Ignore a snapshot without sections, as written by a program that uses the Raft core directly.
    if (!(error instanceof SnapshotError)) throw error
  }
}

/** Decodes the first two chunks of a state machine; null unless that state machine is on disk. */
function decodeHead(head: readonly Uint8Array[]): Pick<DiskSection, 'features' | 'mark'> | null {
  try {
    const [{ names }, mark] = head.map((chunk) => jsonCodec().decode(chunk)) as [
      { names: string[] },
      FileMark | undefined,
    ]
    return names.includes(diskFeature) && mark ? { features: names, mark } : null
  } catch {
    return null
  }
}
