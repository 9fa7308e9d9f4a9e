/**
 * Reads and writes the files of bbolt, the database in etcd. A file consists of pages. The first
 * two point to a B+tree of buckets, and each bucket is a B+tree of keys and values. A node of a
 * tree takes one or more pages: a header, an element for each key, then the keys and values.
 * Numbers are little-endian.
 */
import { damaged, type ReadableFile } from 'kontiki/internal/library'

export interface BoltItem {
  readonly key: Buffer
  readonly value: Uint8Array
}

/** Buckets by their names. The names, and the keys in each bucket, are in ascending order. */
export type Buckets = Readonly<Record<string, Iterable<BoltItem>>>

const magic = 0xed0cdaed
const formatVersion = 2
const kinds = { branch: 1, leaf: 2, meta: 4, freeList: 16 } as const

/* The byte offsets of fields. The field `key` holds the distance from an element to its key. */
const headerAt = { page: 0, kind: 8, count: 10, morePages: 12 } as const
const leafAt = { isBucket: 0, key: 4, keyLength: 8, valueLength: 12 } as const
const branchAt = { key: 0, keyLength: 4, page: 8 } as const
const metaAt = {
  magic: 16,
  version: 20,
  pageBytes: 24,
  root: 32,
  freeList: 48,
  pages: 56,
  transaction: 64,
  checksum: 72,
} as const

const headerBytes = 16
const elementBytes = 16
const metaBytes = 80
/** The size of a bucket's value: root page and counter. With page 0, a leaf follows inline. */
const bucketBytes = 16

/** Returns the checksum of a meta page: 64-bit FNV-1a. */
function checksumOf(meta: Buffer): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of meta.subarray(metaAt.magic, metaAt.checksum)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash
}

/* Writing. */

export const pageBytes = 4096

const freeListPage = 2

/** A node with its place in the file. The values of a branch are the pages of its children. */
export interface BoltNode {
  readonly kind: 'branch' | 'leaf' | 'buckets'
  readonly page: number
  readonly pages: number
  readonly items: readonly BoltItem[]
}

/** Yields the nodes of a file in the order of their pages. The last one is the root. */
export function* layOut(buckets: Buckets): Generator<BoltNode> {
  const next = { page: freeListPage + 1 }
  const roots: BoltItem[] = []
  for (const [name, items] of Object.entries(buckets)) {
    const root = yield* layOutTree('leaf', items, next)
    roots.push({ key: Buffer.from(name), value: Buffer.concat([root], bucketBytes) })
  }
  yield* layOutTree('buckets', roots, next)
}

/** Yields a level of a tree, and then those above it. Returns the page of the root. */
function* layOutTree(
  kind: BoltNode['kind'],
  all: Iterable<BoltItem>,
  next: { page: number },
): Generator<BoltNode, Uint8Array> {
  const keys: Buffer[] = []
  const places: number[] = []
  for (const items of groupsOf(all)) {
    const pages = pagesFor(items.reduce((sum, item) => sum + sizeOf(item), 0))
    yield { kind, page: next.page, pages, items }
    keys.push(items[0]?.key ?? Buffer.alloc(0))
    places.push(next.page)
    next.page += pages
  }
  function* children(): Generator<BoltItem> {
    for (const [at, key] of keys.entries()) yield { key, value: pointerTo(places[at] as number) }
  }
  if (places.length === 1) return pointerTo(places[0] as number)
  return yield* layOutTree('branch', children(), next)
}

function pointerTo(page: number): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt(page))
  return bytes
}

function sizeOf({ key, value }: BoltItem): number {
  return elementBytes + key.length + value.length
}

function pagesFor(itemBytes: number): number {
  return Math.ceil((headerBytes + itemBytes) / pageBytes)
}

/** Divides items among nodes. bbolt requires at least two items in every node except a root. */
function* groupsOf(items: Iterable<BoltItem>): Generator<BoltItem[]> {
  let full: BoltItem[] = []
  let group: BoltItem[] = []
  let bytes = 0
  for (const item of items) {
    if (group.length >= 2 && pagesFor(bytes + sizeOf(item)) > pagesFor(bytes)) {
      if (full.length > 0) yield full
      full = group
      group = []
      bytes = 0
    }
    group.push(item)
    bytes += sizeOf(item)
  }
  if (full.length > 0 && group.length >= 2) yield* [full, group]
  else yield [...full, ...group]
}

/** Yields the bytes of a file. The meta pages come first, so `root` is from an earlier `layOut`. */
export function* writeBolt(buckets: Buckets, root: BoltNode): Generator<Buffer> {
  yield encodeMeta(0, root)
  yield encodeMeta(1, root)
  yield emptyPages(freeListPage, kinds.freeList, 1)
  for (const node of layOut(buckets)) yield encodeNode(node)
}

function emptyPages(page: number, kind: number, pages: number): Buffer {
  const bytes = Buffer.alloc(pages * pageBytes)
  bytes.set(pointerTo(page), headerAt.page)
  bytes.writeUInt16LE(kind, headerAt.kind)
  bytes.writeUInt32LE(pages - 1, headerAt.morePages)
  return bytes
}

function encodeMeta(page: number, root: BoltNode): Buffer {
  const bytes = emptyPages(page, kinds.meta, 1)
  bytes.writeUInt32LE(magic, metaAt.magic)
  bytes.writeUInt32LE(formatVersion, metaAt.version)
  bytes.writeUInt32LE(pageBytes, metaAt.pageBytes)
  bytes.set(pointerTo(root.page), metaAt.root)
  bytes.set(pointerTo(freeListPage), metaAt.freeList)
  bytes.set(pointerTo(root.page + root.pages), metaAt.pages)
  bytes.writeBigUInt64LE(BigInt(page), metaAt.transaction)
  bytes.writeBigUInt64LE(checksumOf(bytes), metaAt.checksum)
  return bytes
}

function encodeNode({ kind, page, pages, items }: BoltNode): Buffer {
  const isBranch = kind === 'branch'
  const fieldAt = isBranch ? branchAt : leafAt
  const bytes = emptyPages(page, isBranch ? kinds.branch : kinds.leaf, pages)
  bytes.writeUInt16LE(items.length, headerAt.count)
  let end = headerBytes + items.length * elementBytes
  for (const [at, { key, value }] of items.entries()) {
    const element = headerBytes + at * elementBytes
    bytes.writeUInt32LE(end - element, element + fieldAt.key)
    bytes.writeUInt32LE(key.length, element + fieldAt.keyLength)
    bytes.set(key, end)
    end += key.length
    if (isBranch) bytes.set(value, element + branchAt.page)
    else {
      bytes.writeUInt32LE(Number(kind === 'buckets'), element + leafAt.isBucket)
      bytes.writeUInt32LE(value.length, element + leafAt.valueLength)
      bytes.set(value, end)
      end += value.length
    }
  }
  return bytes
}

/* Reading. */

export function isBolt(file: ReadableFile): boolean {
  return file.size >= metaBytes && file.read(metaAt.magic, 4).readUInt32LE() === magic
}

/** The depth limit, which no valid tree reaches, since every branch has at least two children. */
const depthMax = 64

/** Reads the buckets of a file, and throws at the first part that is damaged. */
export class BoltReader {
  readonly #file: ReadableFile
  readonly #pageBytes: number
  readonly #buckets = new Map<string, Buffer>()

  constructor(file: ReadableFile) {
    this.#file = file
    const first = this.#meta(0)
    this.#pageBytes = first.readUInt32LE(metaAt.pageBytes)
    const second = this.#meta(this.#pageBytes)
    const isNewer = numberAt(second, metaAt.transaction) > numberAt(first, metaAt.transaction)
    const visited = new Set<number>()
    const root = this.#node(numberAt(isNewer ? second : first, metaAt.root), visited)
    for (const { key, value } of this.#itemsBelow(root, visited, 0)) {
      if (value.length < bucketBytes) throw damaged(file, 'a bucket is not valid')
      this.#buckets.set(key.toString(), Buffer.from(value))
    }
  }

  has(bucket: string): boolean {
    return this.#buckets.has(bucket)
  }

  /** Yields the items of a bucket in the order of their keys. A missing bucket has none. */
  *items(bucket: string): Generator<BoltItem> {
    const value = this.#buckets.get(bucket)
    if (value === undefined) return
    const page = numberAt(value, 0)
    const visited = new Set<number>()
    const root = page === 0 ? value.subarray(bucketBytes) : this.#node(page, visited)
    let last: Buffer = Buffer.alloc(0)
    for (const item of this.#itemsBelow(root, visited, 0)) {
      if (last.compare(item.key) >= 0) throw damaged(this.#file, 'its keys are out of order')
      last = item.key
      yield item
    }
  }

  *#itemsBelow(node: Buffer, visited: Set<number>, depth: number): Generator<BoltItem> {
    const kind = this.#part(node, 0, headerBytes).readUInt16LE(headerAt.kind)
    if ((kind !== kinds.branch && kind !== kinds.leaf) || depth > depthMax) {
      throw damaged(this.#file, 'a page is not part of a tree')
    }
    for (let at = 0; at < node.readUInt16LE(headerAt.count); at++) {
      const position = headerBytes + at * elementBytes
      const element = this.#part(node, position, elementBytes)
      if (kind === kinds.branch) {
        const child = this.#node(numberAt(element, branchAt.page), visited)
        yield* this.#itemsBelow(child, visited, depth + 1)
      } else {
        const start = position + element.readUInt32LE(leafAt.key)
        const key = this.#part(node, start, element.readUInt32LE(leafAt.keyLength))
        const value = this.#part(node, start + key.length, element.readUInt32LE(leafAt.valueLength))
        yield { key, value }
      }
    }
  }

  #meta(position: number): Buffer {
    const meta = this.#read(position, metaBytes)
    const isIntact = meta.readBigUInt64LE(metaAt.checksum) === checksumOf(meta)
    if (isIntact && meta.readUInt32LE(metaAt.version) === formatVersion) return meta
    throw damaged(this.#file, 'its first pages are not valid')
  }

  #node(page: number, visited: Set<number>): Buffer {
    const position = page * this.#pageBytes
    const header = this.#read(position, headerBytes)
    if (visited.has(page) || numberAt(header, headerAt.page) !== page) {
      throw damaged(this.#file, `page ${page} is in the wrong place`)
    }
    visited.add(page)
    return this.#read(position, (1 + header.readUInt32LE(headerAt.morePages)) * this.#pageBytes)
  }

  #read(position: number, length: number): Buffer {
    if (position + length > this.#file.size) throw damaged(this.#file, 'a page is missing')
    return this.#file.read(position, length)
  }

  #part(node: Buffer, start: number, length: number): Buffer {
    if (start + length > node.length) throw damaged(this.#file, 'a key is outside its page')
    return node.subarray(start, start + length)
  }
}

function numberAt(bytes: Buffer, position: number): number {
  return Number(bytes.readBigUInt64LE(position))
}
