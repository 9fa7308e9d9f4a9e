/**
 * Finds the bytes of a SQLite file that are not in use, and erases them in a copy. SQLite leaves
 * deleted rows there. The format is described in https://sqlite.org/fileformat2.html.
 *
 * VACUUM INTO would not do for a snapshot. It needs space for a further copy, and it reorders
 * `sqlite_schema`, which changes the checksums and can change the plans of statements.
 */
import { fstatSync, readSync } from 'node:fs'

export interface PageMap {
  readonly pageBytes: number
  /** For each page from 1 on: the number of leading bytes in use, `treePage` or `otherPage`. */
  readonly uses: Int32Array
}

/** A page of a table or an index, whose own header describes its unused parts. */
const treePage = -1
/** A page that is copied as it is, such as a pointer map. */
const otherPage = -2

const pageTypes = { interiorIndex: 2, interiorTable: 5, leafIndex: 10, leafTable: 13 }

/** The first page begins with the header of the file. */
const fileHeaderBytes = 100

/** Maps a file that does not change meanwhile. Throws if its structure is damaged. */
export function mapPages(descriptor: number, rootPages: readonly number[]): PageMap {
  const walk = new PageWalk(descriptor)
  for (const root of [1, ...rootPages]) walk.visitTree(root)
  walk.visitFreeList()
  return { pageBytes: walk.pageBytes, uses: walk.uses }
}

/** Returns a map of only the first page, which always belongs to `sqlite_schema`. */
export function firstPageMap(pageBytes: number): PageMap {
  return { pageBytes, uses: Int32Array.of(treePage) }
}

/** Zeroes the unused bytes of whole pages, which begin at `offset` in their file. */
export function eraseUnused(pages: Buffer, offset: number, { pageBytes, uses }: PageMap): void {
  for (let at = 0; at < pages.length; at += pageBytes) {
    const page = pages.subarray(at, at + pageBytes)
    const number = 1 + (offset + at) / pageBytes
    const use = uses[number - 1] ?? otherPage
    if (use === treePage) eraseBetweenCells(page, number)
    else if (use !== otherPage) page.fill(0, use)
  }
}

function eraseBetweenCells(page: Buffer, number: number): void {
  for (const [start, end] of gapsOf(page, readTreeHeader(page, number))) page.fill(0, start, end)
}

interface TreeHeader {
  readonly type: number
  readonly firstFreeBlock: number
  readonly cellCount: number
  readonly contentStart: number
  /** The page of the last child; null for a leaf. */
  readonly lastChild: number | null
  /** Where the offsets of the cells begin. */
  readonly pointersStart: number
}

function readTreeHeader(page: Buffer, number: number): TreeHeader {
  const at = number === 1 ? fileHeaderBytes : 0
  const type = page.readUInt8(at)
  const isLeaf = type === pageTypes.leafIndex || type === pageTypes.leafTable
  if (!Object.values(pageTypes).includes(type)) throw new Error(`page ${number} is not of a tree`)
  return {
    type,
    firstFreeBlock: page.readUInt16BE(at + 1),
    cellCount: page.readUInt16BE(at + 3),
    contentStart: page.readUInt16BE(at + 5) || 65_536,
    lastChild: isLeaf ? null : page.readUInt32BE(at + 8),
    pointersStart: at + (isLeaf ? 8 : 12),
  }
}

/** Returns the space before the cells, and the free blocks between them without their headers. */
function gapsOf(page: Buffer, header: TreeHeader): [start: number, end: number][] {
  let end = header.contentStart
  const gaps: [number, number][] = [[header.pointersStart + 2 * header.cellCount, end]]
  for (let block = header.firstFreeBlock; block !== 0; block = page.readUInt16BE(block)) {
    const size = page.readUInt16BE(block + 2)
    if (block < end || size < 4) throw new Error('the free blocks of a page overlap')
    end = block + size
    gaps.push([block + 4, end])
  }
  return gaps
}

class PageWalk {
  readonly pageBytes: number
  readonly uses: Int32Array
  readonly #descriptor: number
  /** The size of a page without the bytes that are reserved for extensions. */
  readonly #usableBytes: number
  readonly #firstFreeListPage: number
  readonly #page: Buffer
  /** The first bytes of an overflow page, which have the number of the next one. */
  readonly #link = Buffer.alloc(4)

  constructor(descriptor: number) {
    const header = Buffer.alloc(fileHeaderBytes)
    readSync(descriptor, header, 0, header.length, 0)
    const size = header.readUInt16BE(16)
    this.pageBytes = size === 1 ? 65_536 : size
    this.uses = new Int32Array(fstatSync(descriptor).size / this.pageBytes).fill(otherPage)
    this.#descriptor = descriptor
    this.#usableBytes = this.pageBytes - header.readUInt8(20)
    this.#firstFreeListPage = header.readUInt32BE(32)
    this.#page = Buffer.alloc(this.pageBytes)
  }

  visitTree(root: number): void {
    const pending = [root]
    for (let number = pending.pop(); number !== undefined; number = pending.pop()) {
      this.#mark(number, treePage)
      const page = this.#read(number, this.#page)
      const { type, cellCount, lastChild, pointersStart } = readTreeHeader(page, number)
      if (lastChild !== null) pending.push(lastChild)
      // Push the children in reverse, so that they are read in their usual order in the file.
      for (let i = cellCount - 1; i >= 0; i--) {
        const cell = page.readUInt16BE(pointersStart + 2 * i)
        if (lastChild !== null) pending.push(page.readUInt32BE(cell))
        if (type === pageTypes.interiorTable) continue
        this.#visitPayload(page, lastChild === null ? cell : cell + 4, type === pageTypes.leafTable)
      }
    }
  }

  visitFreeList(): void {
    for (let number = this.#firstFreeListPage; number !== 0; ) {
      const page = this.#read(number, this.#page)
      const count = page.readUInt32BE(4)
      this.#mark(number, 8 + 4 * count)
      for (let i = 0; i < count; i++) this.#mark(page.readUInt32BE(8 + 4 * i), 0)
      number = page.readUInt32BE(0)
    }
  }

  /** Marks the overflow pages of a cell. The last one can end with its earlier content. */
  #visitPayload(page: Buffer, at: number, hasRowid: boolean): void {
    const size = readVarint(page, at)
    const localBytes = this.#localBytes(size.value, hasRowid)
    if (localBytes === size.value) return
    const start = hasRowid ? readVarint(page, size.end).end : size.end
    let number = page.readUInt32BE(start + localBytes)
    for (let left = size.value - localBytes; left > 0; left -= this.#usableBytes - 4) {
      this.#mark(number, Math.min(4 + left, this.#usableBytes))
      number = this.#read(number, this.#link).readUInt32BE(0)
    }
  }

  /** Returns how many bytes of a payload are stored in its cell, by the formulas of the format. */
  #localBytes(size: number, hasRowid: boolean): number {
    const usable = this.#usableBytes
    const most = hasRowid ? usable - 35 : Math.floor(((usable - 12) * 64) / 255) - 23
    if (size <= most) return size
    const least = Math.floor(((usable - 12) * 32) / 255) - 23
    const remainder = least + ((size - least) % (usable - 4))
    return remainder <= most ? remainder : least
  }

  #mark(number: number, use: number): void {
    if (this.uses[number - 1] !== otherPage) {
      throw new Error(`page ${number} is used twice, or is outside of the file`)
    }
    this.uses[number - 1] = use
  }

  #read(number: number, into: Buffer): Buffer {
    const length = readSync(this.#descriptor, into, 0, into.length, (number - 1) * this.pageBytes)
    if (length < into.length) throw new Error(`page ${number} is outside of the file`)
    return into
  }
}

function readVarint(page: Buffer, start: number): { value: number; end: number } {
  let value = 0
  for (let at = start; at < start + 8; at++) {
    const byte = page.readUInt8(at)
    value = value * 128 + (byte & 0x7f)
    if (byte < 0x80) return { value, end: at + 1 }
  }
  return { value: value * 256 + page.readUInt8(start + 8), end: start + 9 }
}
