/**
 * Reads and writes the files of bbolt, the database in etcd. A file consists of pages. The first
 * two point to a B+tree of buckets, and each bucket is a B+tree of keys and values. A node of a
 * tree takes one or more pages: a header, an element for each key, then the keys and values.
 * Numbers are little-endian.
 */
import { damaged, type ReadableFile } from 'kontiki/internal/api/open-client/index.js'

export interface BoltItem {
  readonly key: Buffer
  readonly value: Uint8Array
}

/** Buckets by their names. The names, and the keys in each bucket, are in ascending order. */
export type Buckets = Readonly<Record<string, Iterable<BoltItem>>>

const magic = 0xed0cdaed
const formatVersion = 2
const pageKinds = { branch: 1, leaf: 2, meta: 4, freeList: 16 } as const

/* The byte offsets of fields. The field `key` holds the distance from an element to its key. */
const headerOffsets = { page: 0, kind: 8, count: 10, morePages: 12 } as const
const leafOffsets = { isBucket: 0, key: 4, keyLength: 8, valueLength: 12 } as const
const branchOffsets = { key: 0, keyLength: 4, page: 8 } as const
const metaOffsets = {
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
/** The size of a bucket header: root page and counter. Root page 0 means an inline leaf follows. */
const bucketHeaderBytes = 16

/** Returns the checksum of a meta page: 64-bit FNV-1a. */
function checksumOf(meta: Buffer): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of meta.subarray(metaOffsets.magic, metaOffsets.checksum)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash
}

/* Writing. */

export const pageBytes = 4096

const freeListPage = 2

/** A B+tree node and its pages in the file. A branch's values are its children's page numbers. */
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
    roots.push({ key: Buffer.from(name), value: Buffer.concat([root], bucketHeaderBytes) })
  }
  yield* layOutTree('buckets', roots, next)
}

/** Yields the nodes of a tree level by level, from `all` upwards. Returns the root's page. */
function* layOutTree(
  kind: BoltNode['kind'],
  all: Iterable<BoltItem>,
  next: { page: number },
): Generator<BoltNode, Uint8Array> {
  const keys: Buffer[] = []
  const places: number[] = []
  for (const items of groupIntoNodes(all)) {
    const pages = pagesFor(items.reduce((sum, item) => sum + sizeOf(item), 0))
    yield { kind, page: next.page, pages, items }
    keys.push(items[0]?.key ?? Buffer.alloc(0))
    places.push(next.page)
    next.page += pages
  }
  function* children(): Generator<BoltItem> {
    for (const [at, key] of keys.entries()) yield { key, value: encodePageId(places[at] as number) }
  }
  if (places.length === 1) return encodePageId(places[0] as number)
  return yield* layOutTree('branch', children(), next)
}

function encodePageId(page: number): Buffer {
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
function* groupIntoNodes(items: Iterable<BoltItem>): Generator<BoltItem[]> {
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

/** Yields the file's bytes. The leading meta pages need `root`, from an earlier `layOut`. */
export function* writeBolt(buckets: Buckets, root: BoltNode): Generator<Buffer> {
  yield encodeMeta(0, root)
  yield encodeMeta(1, root)
  yield emptyPages(freeListPage, pageKinds.freeList, 1)
  for (const node of layOut(buckets)) yield encodeNode(node)
}

function emptyPages(page: number, kind: number, pages: number): Buffer {
  const bytes = Buffer.alloc(pages * pageBytes)
  bytes.set(encodePageId(page), headerOffsets.page)
  bytes.writeUInt16LE(kind, headerOffsets.kind)
  bytes.writeUInt32LE(pages - 1, headerOffsets.morePages)
  return bytes
}

function encodeMeta(page: number, root: BoltNode): Buffer {
  const bytes = emptyPages(page, pageKinds.meta, 1)
  bytes.writeUInt32LE(magic, metaOffsets.magic)
  bytes.writeUInt32LE(formatVersion, metaOffsets.version)
  bytes.writeUInt32LE(pageBytes, metaOffsets.pageBytes)
  bytes.set(encodePageId(root.page), metaOffsets.root)
  bytes.set(encodePageId(freeListPage), metaOffsets.freeList)
  bytes.set(encodePageId(root.page + root.pages), metaOffsets.pages)
  bytes.writeBigUInt64LE(BigInt(page), metaOffsets.transaction)
  bytes.writeBigUInt64LE(checksumOf(bytes), metaOffsets.checksum)
  return bytes
}

function encodeNode({ kind, page, pages, items }: BoltNode): Buffer {
  const isBranch = kind === 'branch'
  const fieldAt = isBranch ? branchOffsets : leafOffsets
  const bytes = emptyPages(page, isBranch ? pageKinds.branch : pageKinds.leaf, pages)
  bytes.writeUInt16LE(items.length, headerOffsets.count)
  let end = headerBytes + items.length * elementBytes
  for (const [at, { key, value }] of items.entries()) {
    const element = headerBytes + at * elementBytes
    bytes.writeUInt32LE(end - element, element + fieldAt.key)
    bytes.writeUInt32LE(key.length, element + fieldAt.keyLength)
    bytes.set(key, end)
    end += key.length
    if (isBranch) bytes.set(value, element + branchOffsets.page)
    else {
      bytes.writeUInt32LE(Number(kind === 'buckets'), element + leafOffsets.isBucket)
      bytes.writeUInt32LE(value.length, element + leafOffsets.valueLength)
      bytes.set(value, end)
      end += value.length
    }
  }
  return bytes
}

/* Reading. */

export function isBolt(file: ReadableFile): boolean {
  return file.size >= metaBytes && file.read(metaOffsets.magic, 4).readUInt32LE() === magic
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
    const first = this.#readMetaPage(0)
    this.#pageBytes = first.readUInt32LE(metaOffsets.pageBytes)
    const second = this.#readMetaPage(this.#pageBytes)
    const isNewer =
      readUint64(second, metaOffsets.transaction) > readUint64(first, metaOffsets.transaction)
    const visited = new Set<number>()
    const root = this.#readNode(readUint64(isNewer ? second : first, metaOffsets.root), visited)
    for (const { key, value } of this.#itemsBelow(root, visited, 0)) {
      if (value.length < bucketHeaderBytes) throw damaged(file, 'a bucket is not valid')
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
    const page = readUint64(value, 0)
    const visited = new Set<number>()
    const root = page === 0 ? value.subarray(bucketHeaderBytes) : this.#readNode(page, visited)
    let last: Buffer = Buffer.alloc(0)
    for (const item of this.#itemsBelow(root, visited, 0)) {
      if (last.compare(item.key) >= 0) throw damaged(this.#file, 'its keys are out of order')
      last = item.key
      yield item
    }
  }

  *#itemsBelow(node: Buffer, visited: Set<number>, depth: number): Generator<BoltItem> {
    const kind = this.#sliceOfNode(node, 0, headerBytes).readUInt16LE(headerOffsets.kind)
    if ((kind !== pageKinds.branch && kind !== pageKinds.leaf) || depth > depthMax) {
      throw damaged(this.#file, 'a page is not part of a tree')
    }
    for (let at = 0; at < node.readUInt16LE(headerOffsets.count); at++) {
      const position = headerBytes + at * elementBytes
      const element = this.#sliceOfNode(node, position, elementBytes)
      if (kind === pageKinds.branch) {
        const child = this.#readNode(readUint64(element, branchOffsets.page), visited)
        yield* this.#itemsBelow(child, visited, depth + 1)
      } else {
        const start = position + element.readUInt32LE(leafOffsets.key)
        const key = this.#sliceOfNode(node, start, element.readUInt32LE(leafOffsets.keyLength))
        const value = this.#sliceOfNode(
          node,
          start + key.length,
          element.readUInt32LE(leafOffsets.valueLength),
        )
        yield { key, value }
      }
    }
  }

  #readMetaPage(position: number): Buffer {
    const meta = this.#read(position, metaBytes)
    const isIntact = meta.readBigUInt64LE(metaOffsets.checksum) === checksumOf(meta)
    if (isIntact && meta.readUInt32LE(metaOffsets.version) === formatVersion) return meta
    throw damaged(this.#file, 'its first pages are not valid')
  }

  #readNode(page: number, visited: Set<number>): Buffer {
    const position = page * this.#pageBytes
    const header = this.#read(position, headerBytes)
    if (visited.has(page) || readUint64(header, headerOffsets.page) !== page) {
      throw damaged(this.#file, `page ${page} is in the wrong place`)
    }
    visited.add(page)
    return this.#read(
      position,
      (1 + header.readUInt32LE(headerOffsets.morePages)) * this.#pageBytes,
    )
  }

  #read(position: number, length: number): Buffer {
    if (position + length > this.#file.size) throw damaged(this.#file, 'a page is missing')
    return this.#file.read(position, length)
  }

  #sliceOfNode(node: Buffer, start: number, length: number): Buffer {
    if (start + length > node.length) throw damaged(this.#file, 'a key is outside its page')
    return node.subarray(start, start + length)
  }
}

function readUint64(bytes: Buffer, position: number): number {
  return Number(bytes.readBigUInt64LE(position))
}
