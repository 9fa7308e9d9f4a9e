/**
 * The memory of the store: one record for each change of a key, in the order of the changes. The
 * records are the current state and its history at the same time. They are stored side by side in
 * blocks, outside the engine's heap, so that a million keys cost the garbage collector nothing.
 *
 * A record does not change, except for its links to the changes of the same key before and after
 * it. Therefore a snapshot only needs the list of blocks: what is added later has a higher
 * revision, and is left out.
 *
 * A compaction makes old records unnecessary. Their memory is used again by copying the records
 * that are still needed from sparsely used blocks into new ones, a few blocks for each block that
 * is added. So the memory is at most a third larger than the records that are needed.
 */
import { copyBytes, noBytes } from '../../base/bytes.ts'
import { partitionPoint } from '../../base/partition-point.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import { LocalFailure } from '../../consensus/state-machine/index.ts'
import type { KeyIndex } from './key-index.ts'
import type { KeyValue } from './requests.ts'
import { type SlabPart, Slabs, slabUnits } from './slabs.ts'

/**
 * The location of a record: the id of its block, and its offset in the block in units of eight
 * bytes. The address 0 means "no record".
 */
export type Address = number

const blockOffsetBits = 13

/** The size of a block in 8-byte units: 64 KiB. Only a block with a single record can be larger. */
export const blockUnitsMax: number = 1 << blockOffsetBits

const blockOffsetMask = blockUnitsMax - 1

/** Addresses have 32 bits, so the blocks have at most 32 GiB. */
const blocksMax = 2 ** (32 - blockOffsetBits)

/**
 * The offsets of a record's fields. The first six have one unit each, and the others half a unit.
 * The bytes of the key and of the value follow. A deletion has the createRevision 0.
 */
const modRevisionOffset = 0
const createRevisionOffset = 1
const versionOffset = 2
/** Revision of the key's next change; 0 if there is none. */
const supersededOffset = 3
const leaseIdOffset = 4
/** The total size of all superseded changes at the time when this record was appended. */
const supersededSizeOffset = 5
/** Address of the key's change before this one. Not valid once that change is compacted. */
const previousAddressOffset = 12
/** Address of the key's next change. */
const nextAddressOffset = 13
const keyLengthOffset = 14
const valueLengthOffset = 15
const headerUnits = 8

/** For each new block, `reclaim` examines and copies at most this many old blocks. */
const examinedBlocksMax = 64
const copiedBlocksMax = 4

const numberFields: Record<'modRevision' | 'createRevision' | 'version', number> = {
  modRevision: modRevisionOffset,
  createRevision: createRevisionOffset,
  version: versionOffset,
}

export class Block {
  readonly id: number
  units: number
  readonly part: SlabPart
  readonly bytes: Uint8Array
  readonly numbers: Float64Array
  readonly words: Uint32Array
  readonly leaseIds: BigInt64Array
  used = 0
  lastRevision = 0
  /** The 8-byte units that are taken by deletions and by superseded records. */
  superseded = 0
  /** The compaction revision for which `isSparse` has last examined this block. */
  examinedFor = -1
  /** The id of the next newer block. Not valid for blocks from before the last compaction. */
  nextBlockId = 0

  constructor(id: number, units: number, slabs: Slabs) {
    this.id = id
    this.units = units
    this.part = slabs.take(units)
    const [{ memory }, offset] = [this.part.slab, 8 * this.part.start]
    this.bytes = new Uint8Array(memory, offset, 8 * units)
    this.numbers = new Float64Array(memory, offset, units)
    this.words = new Uint32Array(memory, offset, 2 * units)
    this.leaseIds = new BigInt64Array(memory, offset, units)
  }

  /** The length, in units, of the record at this position. */
  unitsAt(place: number): number {
    const keyLength = this.words[2 * place + keyLengthOffset] as number
    const valueLength = this.words[2 * place + valueLengthOffset] as number
    return unitsFor(keyLength + valueLength)
  }

  /** The size of a record for the quota. It must not depend on the layout in memory. */
  sizeAt(place: number): number {
    const keyLength = this.words[2 * place + keyLengthOffset] as number
    return sizeOfChange(keyLength, this.words[2 * place + valueLengthOffset] as number)
  }

  keyLengthAt(place: number): number {
    return this.words[2 * place + keyLengthOffset] as number
  }

  valueLengthAt(place: number): number {
    return this.words[2 * place + valueLengthOffset] as number
  }

  numberAt(place: number, field: keyof typeof numberFields): number {
    return this.numbers[place + numberFields[field]] as number
  }

  /** Compares the values of two records, like a sort function. */
  compareValue(place: number, other: Block, otherPlace: number, pace: Pace): number {
    const start = 8 * (place + headerUnits) + this.keyLengthAt(place)
    const otherStart = 8 * (otherPlace + headerUnits) + other.keyLengthAt(otherPlace)
    const longerBy = this.valueLengthAt(place) - other.valueLengthAt(otherPlace)
    const length = this.valueLengthAt(place) - Math.max(longerBy, 0)
    let at = 0
    while (at < length && this.bytes[start + at] === other.bytes[otherStart + at]) at++
    pace.add(1 + 2 * workOfBytes(at))
    if (at === length) return longerBy
    return (this.bytes[start + at] as number) - (other.bytes[otherStart + at] as number)
  }

  entryAt(place: number): KeyValue {
    const { part, numbers, words } = this
    const { memory } = part.slab
    const start = 8 * (part.start + place + headerUnits)
    const keyLength = words[2 * place + keyLengthOffset] as number
    const valueLength = words[2 * place + valueLengthOffset] as number
    return {
      key: new Uint8Array(memory, start, keyLength),
      value: valueLength === 0 ? noBytes : new Uint8Array(memory, start + keyLength, valueLength),
      createRevision: numbers[place + createRevisionOffset] as number,
      modRevision: numbers[place + modRevisionOffset] as number,
      version: numbers[place + versionOffset] as number,
      leaseId: this.leaseIdAt(place),
    }
  }

  /** Returns a record's lease id. It creates no BigInt for the usual case of no lease. */
  leaseIdAt(place: number): bigint {
    const half = 2 * (place + leaseIdOffset)
    if (((this.words[half] as number) | (this.words[half + 1] as number)) === 0) return 0n
    return this.leaseIds[place + leaseIdOffset] as bigint
  }

  /**
   * Whether a compaction at this revision frees the record: it was superseded up to that revision,
   * or it is a deletion before it. Records of the compaction revision itself are kept.
   */
  isCompactedAt(place: number, compactRevision: number): boolean {
    if ((this.numbers[place + modRevisionOffset] as number) >= compactRevision) return false
    const superseded = this.numbers[place + supersededOffset] as number
    if (superseded !== 0 && superseded <= compactRevision) return true
    return this.numbers[place + createRevisionOffset] === 0
  }
}

export class Records {
  readonly #blockUnits: number
  /** The blocks by their ids; null for an unused id. */
  readonly #blocks: (Block | null)[] = [null]
  readonly #freeIds: number[] = []
  /** The blocks in the order of their revisions. The last block receives new records. */
  readonly #orderedBlocks: Block[] = []
  readonly #slabs: Slabs
  #newestBlock: Block
  /** Size of all changes. */
  #size = 0
  /** Size of the changes that are not part of the current state: superseded ones and deletions. */
  #supersededSize = 0
  #hasGrown = false
  /** Position in `#orderedBlocks` of the next block to examine. */
  #examinedUpTo = 0
  /** The block into which `reclaim` copies live records. It is just before `#examinedUpTo`. */
  #copyTarget: Block | null = null
  #firstPending: Address = 0
  #pendingCount = 0

  /** Tests use small blocks. */
  constructor(blockUnits: number = blockUnitsMax) {
    this.#blockUnits = blockUnits
    this.#slabs = new Slabs((slabUnits / blockUnitsMax) * blockUnits)
    this.#newestBlock = new Block(0, 0, this.#slabs)
  }

  get heldBytes(): number {
    return 8 * this.#slabs.heldUnits
  }

  /** Whether a block was added since the last `reclaim`. */
  get hasGrown(): boolean {
    return this.#hasGrown
  }

  /**
   * The first change of the command that is being executed; 0 if there is none. Readers must not
   * see this record and the later ones.
   */
  get firstPending(): Address {
    return this.#firstPending
  }

  get pendingCount(): number {
    return this.#pendingCount
  }

  /** Makes the pending changes part of the history. */
  publish(): void {
    this.#firstPending = 0
    this.#pendingCount = 0
  }

  /** Returns `address`, or 0 if it is the first change of the command that is still executing. */
  published(address: Address): Address {
    return address === this.#firstPending ? 0 : address
  }

  /** Size of the existing keys and their values. */
  get currentSize(): number {
    return this.#size - this.#supersededSize
  }

  /** Size of all changes that were appended, also of those that are compacted now. */
  get size(): number {
    return this.#size
  }

  /**
   * Returns the part of `size` that a compaction at this revision releases. The remaining size is
   * the same on all servers, whether they have restored a snapshot or not.
   */
  sizeReleasedAt(compactRevision: number): number {
    const next = this.locate(compactRevision + 1)
    if (next === 0) return this.#supersededSize
    return this.blockOf(next).numbers[(next & blockOffsetMask) + supersededSizeOffset] as number
  }

  /**
   * Appends a pending change. A deletion has the createRevision 0 and no value. `previous` is the
   * key's latest record; 0 if it has none.
   */
  append(entry: KeyValue, previous: Address): Address {
    const { key, value, modRevision, leaseId } = entry
    const units = unitsFor(key.length + value.length)
    const block =
      this.#newestBlock.used + units > this.#newestBlock.units
        ? this.#addBlock(units)
        : this.#newestBlock
    const place = block.used
    const { bytes, numbers, words } = block
    numbers[place + modRevisionOffset] = modRevision
    numbers[place + createRevisionOffset] = entry.createRevision
    numbers[place + versionOffset] = entry.version
    numbers[place + supersededSizeOffset] = this.#supersededSize
    if (leaseId !== 0n) block.leaseIds[place + leaseIdOffset] = leaseId
    words[2 * place + previousAddressOffset] = previous
    words[2 * place + keyLengthOffset] = key.length
    words[2 * place + valueLengthOffset] = value.length
    const start = 8 * (place + headerUnits)
    copyBytes(key, bytes, start)
    copyBytes(value, bytes, start + key.length)
    block.used += units
    block.lastRevision = modRevision
    const size = sizeOfChange(key.length, value.length)
    this.#size += size
    if (entry.createRevision === 0) {
      block.superseded += units
      this.#supersededSize += size
    }
    const address = block.id * blockUnitsMax + place
    if (previous !== 0) this.#supersede(previous, address, modRevision)
    if (this.#pendingCount++ === 0) this.#firstPending = address
    return address
  }

  entry(address: Address): KeyValue {
    return this.blockOf(address).entryAt(address & blockOffsetMask)
  }

  key(address: Address): Uint8Array {
    const { bytes, words } = this.blockOf(address)
    const place = address & blockOffsetMask
    const start = 8 * (place + headerUnits)
    return bytes.subarray(start, start + (words[2 * place + keyLengthOffset] as number))
  }

  modRevision(address: Address): number {
    return this.blockOf(address).numbers[(address & blockOffsetMask) + modRevisionOffset] as number
  }

  /** Revision of the put that created the key; 0 for a deletion. */
  createRevision(address: Address): number {
    return this.blockOf(address).numbers[
      (address & blockOffsetMask) + createRevisionOffset
    ] as number
  }

  version(address: Address): number {
    return this.blockOf(address).numbers[(address & blockOffsetMask) + versionOffset] as number
  }

  leaseId(address: Address): bigint {
    return this.blockOf(address).leaseIdAt(address & blockOffsetMask)
  }

  /**
   * Returns the change of the same key before this one; 0 if there is none. Only valid if this
   * change is after the last compaction.
   */
  previous(address: Address): Address {
    return this.blockOf(address).words[
      2 * (address & blockOffsetMask) + previousAddressOffset
    ] as number
  }

  /**
   * Returns the change of the same key after this one; 0 if there is none, or if it is pending.
   * `address` must not be compacted.
   */
  next(address: Address): Address {
    const { words } = this.blockOf(address)
    const next = words[2 * (address & blockOffsetMask) + nextAddressOffset] as number
    if (next === 0 || this.#firstPending === 0) return next
    return this.modRevision(next) < this.modRevision(this.#firstPending) ? next : 0
  }

  /** Like `previous`, but skips the key's other changes in the same revision (see `isLax`). */
  previousInEarlierRevision(address: Address): Address {
    const revision = this.modRevision(address)
    let before = this.previous(address)
    while (before !== 0 && this.modRevision(before) === revision) before = this.previous(before)
    return before
  }

  /** Returns the length of the common prefix of a record's key and another key. */
  commonKeyLength(address: Address, key: Uint8Array): number {
    const { bytes, words } = this.blockOf(address)
    const place = address & blockOffsetMask
    const start = 8 * (place + headerUnits)
    const end = Math.min(words[2 * place + keyLengthOffset] as number, key.length)
    let at = 0
    while (at < end && bytes[start + at] === key[at]) at++
    return at
  }

  /** Returns one byte of a record's key; -1 after its end. */
  keyByte(address: Address, at: number): number {
    const { bytes, words } = this.blockOf(address)
    const place = address & blockOffsetMask
    if (at >= (words[2 * place + keyLengthOffset] as number)) return -1
    return bytes[8 * (place + headerUnits) + at] as number
  }

  /**
   * Returns the first record with this revision or a later one; 0 if there is none. The revision is
   * not before the last compaction.
   */
  locate(revision: number): Address {
    const low = partitionPoint(this.#orderedBlocks, ({ lastRevision }) => lastRevision < revision)
    const block = this.#orderedBlocks[low]
    if (block === undefined) return 0
    let place = 0
    while ((block.numbers[place + modRevisionOffset] as number) < revision) {
      place += block.unitsAt(place)
    }
    return block.id * blockUnitsMax + place
  }

  /** Returns the next record in revision order, or 0. `address` must not be compacted. */
  after(address: Address): Address {
    const block = this.blockOf(address)
    const place = address & blockOffsetMask
    const units = block.unitsAt(place)
    if (place + units < block.used) return address + units
    return block.nextBlockId * blockUnitsMax
  }

  /**
   * Returns the records that are necessary after the last compaction, as of this call. Pending
   * and further changes do not affect them.
   */
  capture(compactRevision: number): Iterable<KeyValue> {
    // Close the block that `reclaim` copies into, or later copies would be in the snapshot twice.
    this.#finishCopies()
    const pending = this.#firstPending
    const last = pending === 0 ? this.#newestBlock : this.blockOf(pending)
    const blocks = this.#orderedBlocks.slice(0, this.#orderedBlocks.lastIndexOf(last) + 1)
    return capturedEntries(blocks, pending === 0 ? last.used : placeOf(pending), compactRevision)
  }

  /**
   * Frees memory that compactions have released. Call it when a block was added. It moves records
   * from before the last compaction, and updates the index. All other addresses remain valid.
   * Returns true when it has reached the end of the blocks from before the compaction.
   */
  reclaim(compactRevision: number, index: KeyIndex): boolean {
    this.#hasGrown = false
    let copied = 0
    for (let examined = 0; examined < examinedBlocksMax && copied < copiedBlocksMax; examined++) {
      const block = this.#orderedBlocks[this.#examinedUpTo]
      if (
        block === undefined ||
        block === this.#newestBlock ||
        block.lastRevision >= compactRevision
      ) {
        this.#finishCopies()
        this.#examinedUpTo = 0
        return true
      }
      if (isSparse(block, compactRevision)) {
        this.#evacuateBlock(block, compactRevision, index)
        copied += 1
      } else {
        this.#finishCopies()
        this.#examinedUpTo += 1
      }
    }
    return false
  }

  /** Moves the blocks out of sparsely used slabs, so that the system gets those slabs back. */
  *returnMemory(): Steps<void> {
    for (let position = 0; position < this.#orderedBlocks.length; position++) {
      const block = this.#orderedBlocks[position] as Block
      const isOpen = block === this.#newestBlock || block === this.#copyTarget
      if (isOpen || !this.#slabs.isSparse(block.part)) continue
      this.#replaceBlock(position)
      yield
    }
  }

  /** See {@link Slabs.collect}. */
  collect(): void {
    this.#slabs.collect()
  }

  blockOf(address: Address): Block {
    return this.#blocks[address >>> blockOffsetBits] as Block
  }

  #supersede(address: Address, next: Address, revision: number): void {
    const block = this.blockOf(address)
    const place = address & blockOffsetMask
    block.numbers[place + supersededOffset] = revision
    block.words[2 * place + nextAddressOffset] = next
    if (block.numbers[place + createRevisionOffset] === 0) return
    block.superseded += block.unitsAt(place)
    this.#supersededSize += block.sizeAt(place)
  }

  /** Adds a block for new records that can hold at least a record of `units` 8-byte units. */
  #addBlock(units: number): Block {
    // Shrink the previous block if a long record that does not fit leaves much of it unused.
    if (8 * this.#newestBlock.used < 7 * this.#newestBlock.units)
      this.#shrinkBlock(this.#orderedBlocks.length - 1)
    this.#newestBlock = this.#newBlock(Math.max(units, this.#blockUnits))
    const before = this.#orderedBlocks.at(-1)
    if (before !== undefined) before.nextBlockId = this.#newestBlock.id
    this.#orderedBlocks.push(this.#newestBlock)
    this.#hasGrown = true
    return this.#newestBlock
  }

  #newBlock(units: number): Block {
    const id = this.#freeIds.pop() ?? this.#blocks.length
    if (id >= blocksMax) throw new LocalFailure('the store has used its 32 GiB of memory')
    const block = new Block(id, units, this.#slabs)
    this.#blocks[id] = block
    return block
  }

  /** Removes a block, after copying the necessary records. */
  #evacuateBlock(block: Block, compactRevision: number, index: KeyIndex): void {
    this.#orderedBlocks.splice(this.#examinedUpTo, 1)
    for (let place = 0, units = 0; place < block.used; place += units) {
      units = block.unitsAt(place)
      const superseded = block.numbers[place + supersededOffset] as number
      const isNeeded = !block.isCompactedAt(place, compactRevision)
      const address = isNeeded ? this.#copy(block, place, units) : 0
      if (superseded > compactRevision) {
        const next = block.words[2 * place + nextAddressOffset] as number
        this.blockOf(next).words[2 * (next & blockOffsetMask) + previousAddressOffset] = address
      } else if (superseded === 0) {
        const { key } = block.entryAt(place)
        if (address === 0) index.delete(key)
        else index.set(key, address)
      }
    }
    this.#blocks[block.id] = null
    this.#freeIds.push(block.id)
    this.#slabs.release(block.part, block.units)
  }

  #copy(from: Block, place: number, units: number): Address {
    let to = this.#copyTarget
    if (to === null || to.used + units > to.units) {
      this.#finishCopies()
      to = this.#newBlock(Math.max(units, this.#blockUnits))
      this.#copyTarget = to
      this.#orderedBlocks.splice(this.#examinedUpTo, 0, to)
      this.#examinedUpTo += 1
    }
    const copy = to.used
    to.numbers.set(from.numbers.subarray(place, place + units), copy)
    // Clear the link to the key's previous change, which is compacted.
    to.words[2 * copy + previousAddressOffset] = 0
    to.used += units
    to.lastRevision = from.numbers[place + modRevisionOffset] as number
    if (from.numbers[place + supersededOffset] !== 0) to.superseded += units
    return to.id * blockUnitsMax + copy
  }

  /** Closes the block that receives copied records, and frees its unused memory. */
  #finishCopies(): void {
    if (this.#copyTarget !== null) this.#shrinkBlock(this.#examinedUpTo - 1)
    this.#copyTarget = null
  }

  #shrinkBlock(position: number): void {
    const block = this.#orderedBlocks[position] as Block
    if (block.used === block.units) return
    if (this.#slabs.shorten(block.part, block.units, block.used)) block.units = block.used
    else this.#replaceBlock(position)
  }

  /** Replaces a block by a copy without unused memory. The addresses remain valid. */
  #replaceBlock(position: number): void {
    const block = this.#orderedBlocks[position] as Block
    const fitted = new Block(block.id, block.used, this.#slabs)
    fitted.numbers.set(block.numbers.subarray(0, block.used))
    fitted.used = block.used
    fitted.lastRevision = block.lastRevision
    fitted.superseded = block.superseded
    fitted.nextBlockId = block.nextBlockId
    this.#blocks[block.id] = fitted
    this.#orderedBlocks[position] = fitted
    this.#slabs.release(block.part, block.units)
  }
}

export function placeOf(address: Address): number {
  return address & blockOffsetMask
}

/** Returns the size of a change for the quota: its bytes, plus a fixed overhead. */
export function sizeOfChange(keyLength: number, valueLength: number): number {
  return 64 + keyLength + valueLength
}

function unitsFor(bytes: number): number {
  return headerUnits + ((bytes + 7) >>> 3)
}

/** Whether a compaction has released at least a quarter of a block. */
function isSparse(block: Block, compactRevision: number): boolean {
  if (4 * block.superseded < block.units || block.examinedFor === compactRevision) return false
  block.examinedFor = compactRevision
  let released = 0
  for (let place = 0, units = 0; place < block.used; place += units) {
    units = block.unitsAt(place)
    if (block.isCompactedAt(place, compactRevision)) released += units
  }
  return 4 * released >= block.units
}

function* capturedEntries(
  blocks: Block[],
  usedInLast: number,
  compactRevision: number,
): Generator<KeyValue> {
  // Each block leaves the list when it is read, so that its memory can be freed afterwards.
  blocks.reverse()
  for (let block = blocks.pop(); block !== undefined; block = blocks.pop()) {
    const used = blocks.length === 0 ? usedInLast : block.used
    for (let place = 0; place < used; place += block.unitsAt(place)) {
      if (!block.isCompactedAt(place, compactRevision)) yield block.entryAt(place)
    }
  }
}
