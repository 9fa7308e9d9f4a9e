/**
 * HPACK (RFC 7541), the compression of headers: decodes what clients send, and encodes what a gRPC
 * server answers.
 */
import { ConnectionError, ErrorCode } from './frames.ts'

export interface HeaderField {
  readonly name: string
  readonly value: string
}

/** Appendix A of the RFC: the fields with the indexes from 1 to 61. */
const staticTable: readonly HeaderField[] = `:authority
:method GET
:method POST
:path /
:path /index.html
:scheme http
:scheme https
:status 200
:status 204
:status 206
:status 304
:status 400
:status 404
:status 500
accept-charset
accept-encoding gzip, deflate
accept-language
accept-ranges
accept
access-control-allow-origin
age
allow
authorization
cache-control
content-disposition
content-encoding
content-language
content-length
content-location
content-range
content-type
cookie
date
etag
expect
expires
from
host
if-match
if-modified-since
if-none-match
if-range
if-unmodified-since
last-modified
link
location
max-forwards
proxy-authenticate
proxy-authorization
range
referer
refresh
retry-after
server
set-cookie
strict-transport-security
transfer-encoding
user-agent
vary
via
www-authenticate`
  .split('\n')
  .map((line) => {
    const [name = '', ...value] = line.split(' ')
    return { name, value: value.join(' ') }
  })

/** The default size of the HPACK dynamic table. A peer can ask for less. */
const tableBytesMax = 4096
/** The overhead that each field counts in addition to its characters. */
const fieldOverheadBytes = 32
/** The slots in the dynamic table's ring: the most entries that fit into `tableBytesMax`. */
const tableSlots = tableBytesMax / fieldOverheadBytes

function compressionError(problem: string): ConnectionError {
  return new ConnectionError(ErrorCode.compressionError, `malformed headers: ${problem}`)
}

/** Header blocks up to this length are cached, so that a repeated block is not decoded again. */
const cachedBlockBytesMax = 256

/** Decodes the header blocks of one connection, in the order in which they arrive. */
export class HeaderDecoder {
  readonly #listBytesMax: number
  readonly #table: HeaderField[] = new Array<HeaderField>(tableSlots)
  /** The number of fields ever added to the table. It gives the ring's next free slot. */
  #addedCount = 0
  #entryCount = 0
  /** Incremented whenever the dynamic table may have changed. */
  #tableVersion = 0
  #tableBytes = 0
  #tableBytesMax = tableBytesMax
  #bytes: Buffer = Buffer.alloc(0)
  #offset = 0
  #end = 0
  /** Caches the last block, which most calls repeat. Null if that block has changed the table. */
  #lastFields: readonly HeaderField[] | null = null
  readonly #lastBlock = new Uint8Array(cachedBlockBytesMax)
  #lastBytes = 0

  /** `listBytesMax` limits the fields of a block. Each counts 32 bytes in addition to its text. */
  constructor(listBytesMax: number) {
    this.#listBytesMax = listBytesMax
  }

  /**
   * Returns the fields of a header block, or null if they exceed the size limit. Such a block still
   * updates the dynamic table. Throws a {@link ConnectionError} if the block is malformed.
   */
  decode(bytes: Buffer, start: number, end: number): readonly HeaderField[] | null {
    if (this.#repeatsLastBlock(bytes, start, end)) return this.#lastFields
    const changes = this.#tableVersion
    const fields = this.#decode(bytes, start, end)
    const isRepeatable = this.#tableVersion === changes && end - start <= cachedBlockBytesMax
    this.#lastFields = isRepeatable ? fields : null
    this.#lastBytes = isRepeatable ? end - start : 0
    for (let at = 0; at < this.#lastBytes; at++) this.#lastBlock[at] = bytes[start + at] as number
    return fields
  }

  #repeatsLastBlock(bytes: Buffer, start: number, end: number): boolean {
    if (this.#lastFields === null || end - start !== this.#lastBytes) return false
    for (let at = start; at < end; at++) if (bytes[at] !== this.#lastBlock[at - start]) return false
    return true
  }

  #decode(bytes: Buffer, start: number, end: number): HeaderField[] | null {
    this.#bytes = bytes
    this.#offset = start
    this.#end = end
    const fields: HeaderField[] = []
    let left = this.#listBytesMax
    while (this.#offset < end) {
      const first = bytes[this.#offset] as number
      if ((first & 0xe0) === 0x20) {
        if (fields.length > 0) throw compressionError('a table size after the first field')
        this.#resize(this.#readInteger(0x1f))
        continue
      }
      const field = first & 0x80 ? this.#fieldAt(this.#readInteger(0x7f)) : this.#readLiteral(first)
      left -= fieldSize(field)
      if (left >= 0) fields.push(field)
    }
    if (this.#offset > end) throw compressionError('the last field is incomplete')
    return left >= 0 ? fields : null
  }

  #readLiteral(first: number): HeaderField {
    const isAdded = (first & 0x40) !== 0
    const index = this.#readInteger(isAdded ? 0x3f : 0x0f)
    const name = index === 0 ? this.#readString() : this.#fieldAt(index).name
    const field = { name, value: this.#readString() }
    if (isAdded) this.#add(field)
    return field
  }

  #fieldAt(index: number): HeaderField {
    if (index > 0 && index <= staticTable.length) return staticTable[index - 1] as HeaderField
    const age = index - staticTable.length
    if (age <= 0 || age > this.#entryCount) throw compressionError(`there is no field ${index}`)
    return this.#table[(this.#addedCount - age) % tableSlots] as HeaderField
  }

  #add(field: HeaderField): void {
    const size = fieldSize(field)
    this.#evict(this.#tableBytesMax - size)
    // A field that is larger than the table only empties it.
    if (size > this.#tableBytesMax) return
    this.#table[this.#addedCount % tableSlots] = field
    this.#addedCount += 1
    this.#entryCount += 1
    this.#tableBytes += size
  }

  #resize(bytesMax: number): void {
    if (bytesMax > tableBytesMax) throw compressionError(`a table of ${bytesMax} bytes`)
    this.#tableBytesMax = bytesMax
    this.#evict(bytesMax)
  }

  /** Removes the oldest fields until the table has at most `bytesMax` bytes. */
  #evict(bytesMax: number): void {
    this.#tableVersion += 1
    while (this.#entryCount > 0 && this.#tableBytes > bytesMax) {
      const oldest = this.#table[(this.#addedCount - this.#entryCount) % tableSlots] as HeaderField
      this.#tableBytes -= fieldSize(oldest)
      this.#entryCount -= 1
    }
  }

  /** Reads an HPACK integer whose prefix bits are `mask`. It may read past the end of the block. */
  #readInteger(mask: number): number {
    let value = (this.#bytes[this.#offset++] as number) & mask
    if (value < mask) return value
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#bytes[this.#offset++] as number
      value += (byte & 0x7f) << shift
      if (byte < 0x80) return value
    }
    throw compressionError('an integer is too large')
  }

  #readString(): string {
    const isCoded = ((this.#bytes[this.#offset] as number) & 0x80) !== 0
    const length = this.#readInteger(0x7f)
    const start = this.#offset
    const end = start + length
    if (end > this.#end) throw compressionError('a text is longer than its block')
    this.#offset = end
    return isCoded
      ? decodeHuffman(this.#bytes, start, end)
      : this.#bytes.toString('latin1', start, end)
  }
}

function fieldSize({ name, value }: HeaderField): number {
  return name.length + value.length + fieldOverheadBytes
}

/**
 * The length in bits of the Huffman code of each byte, and of the end of a text (Appendix B). The
 * code is canonical: shorter codes first, equally long ones in the order of their symbols.
 */
export const codeLengths: readonly number[] = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
  28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5,
  6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6,
  7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23,
  23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22,
  22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22,
  23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27,
  27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25,
  24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
]

const endOfText = 256
/** Flags an entry of `huffmanSteps` that completes a symbol. The symbol is in bits 8 to 15. */
const hasSymbolFlag = 1 << 16
const endOfTextFlag = 1 << 17
/** The Huffman decoding table: the next node and any symbol, for each node and four input bits. */
const huffmanSteps = new Int32Array(256 * 16)
/** Flags the Huffman tree nodes at which a string may end: after up to 7 one-bits of padding. */
const isValidEndNode = new Uint8Array(256)

/** Builds the Huffman tree. Each node has two children: a node's index, or `~symbol` for a leaf. */
function buildHuffmanTree(): Int16Array {
  const nodes = new Int16Array(256 * 2)
  const symbols = codeLengths.map((_, symbol) => symbol)
  symbols.sort((a, b) => (codeLengths[a] as number) - (codeLengths[b] as number) || a - b)
  let nodeCount = 1
  let code = 0
  let length = 0
  for (const symbol of symbols) {
    const bits = codeLengths[symbol] as number
    code <<= bits - length
    length = bits
    let node = 0
    for (let bit = bits - 1; bit > 0; bit--) {
      const branch = node * 2 + ((code >>> bit) & 1)
      if (nodes[branch] === 0) nodes[branch] = nodeCount++
      node = nodes[branch] as number
    }
    nodes[node * 2 + (code & 1)] = ~symbol
    code += 1
  }
  return nodes
}

function fillHuffmanTables(): void {
  const nodes = buildHuffmanTree()
  for (let index = 0; index < huffmanSteps.length; index++) {
    let node = index >>> 4
    let symbol = 0
    for (let bit = 3; bit >= 0; bit--) {
      const next = nodes[node * 2 + ((index >>> bit) & 1)] as number
      node = Math.max(next, 0)
      if (next < 0) symbol = ~next === endOfText ? endOfTextFlag : hasSymbolFlag | (~next << 8)
    }
    huffmanSteps[index] = node | symbol
  }
  for (let node = 0, bits = 0; bits < 8; bits++) {
    isValidEndNode[node] = 1
    node = nodes[node * 2 + 1] as number
  }
}
fillHuffmanTables()

let huffmanOutput = Buffer.allocUnsafeSlow(1024)

function decodeHuffman(bytes: Buffer, start: number, end: number): string {
  // The shortest code has 5 bits, so the output is less than twice as long as the input.
  if (huffmanOutput.length < (end - start) * 2)
    huffmanOutput = Buffer.allocUnsafeSlow((end - start) * 2)
  let length = 0
  let node = 0
  for (let at = start; at < end; at++) {
    const byte = bytes[at] as number
    const high = huffmanSteps[(node << 4) | (byte >>> 4)] as number
    if (high & hasSymbolFlag) huffmanOutput[length++] = high >>> 8
    const low = huffmanSteps[((high & 0xff) << 4) | (byte & 0x0f)] as number
    if (low & hasSymbolFlag) huffmanOutput[length++] = low >>> 8
    if ((high | low) & endOfTextFlag) throw compressionError('a text contains its own end')
    node = low & 0xff
  }
  if (isValidEndNode[node] === 0) throw compressionError('the padding of a text')
  return huffmanOutput.toString('latin1', 0, length)
}

/** Encodes a header field as a literal that the client does not add to its dynamic table. */
export function literalField(name: string, value: string): Buffer {
  return Buffer.from([0x00, ...encodeString(name), ...encodeString(value)])
}

function encodeString(value: string): number[] {
  const bytes = Buffer.from(value, 'latin1')
  const length: number[] = []
  let rest = bytes.length
  if (rest >= 0x7f) {
    length.push(0x7f)
    for (rest -= 0x7f; rest >= 0x80; rest = Math.floor(rest / 0x80))
      length.push((rest & 0x7f) | 0x80)
  }
  return [...length, rest, ...bytes]
}

const addToTableFlag = 0x40
const indexedFlag = 0x80
const status200 = indexedFlag | 8
const newestIndex = staticTable.length + 1
const contentType = literalField('content-type', 'application/grpc')
const statusOk = literalField('grpc-status', '0')
const addedContentType = Buffer.from([status200, addToTableFlag, ...contentType.subarray(1)])
const trailersAddingStatusOk = Buffer.from([addToTableFlag, ...statusOk.subarray(1)])
const literalResponseHeaders = Buffer.from([status200, ...contentType])
const responseHeadersAtNewest = Buffer.from([status200, indexedFlag | newestIndex])
const responseHeadersAtSecond = Buffer.from([status200, indexedFlag | (newestIndex + 1)])
const statusOkAtNewest = Buffer.from([indexedFlag | newestIndex])
const emptyTableInstruction = Buffer.from([0x20])

/**
 * Encodes response headers and trailers. Only `content-type` and `grpc-status: 0` enter the
 * client's dynamic table. After that, the usual headers take two bytes, and the trailers one.
 */
export class HeaderEncoder {
  /** How many fields the client's dynamic table has: first `content-type`, then `grpc-status`. */
  #fieldsAdded = 0
  #usesTable = true
  #mustEmptyTable = false

  /** Stops using the dynamic table if the client limits it to less than the default size. */
  limitTable(bytesMax: number): void {
    if (bytesMax >= tableBytesMax || !this.#usesTable) return
    this.#usesTable = false
    this.#mustEmptyTable = true
  }

  /** Returns the encoded header block that begins a response. */
  opening(): Buffer {
    if (!this.#usesTable) return this.#withoutTable(literalResponseHeaders)
    if (this.#fieldsAdded === 2) return responseHeadersAtSecond
    if (this.#fieldsAdded === 1) return responseHeadersAtNewest
    this.#fieldsAdded = 1
    return addedContentType
  }

  /** Returns the trailers of a successful response. Call `opening` first. */
  statusOk(): Buffer {
    if (!this.#usesTable) return this.#withoutTable(statusOk)
    if (this.#fieldsAdded === 2) return statusOkAtNewest
    this.#fieldsAdded = 2
    return trailersAddingStatusOk
  }

  /** Encodes arbitrary fields as literals, without the dynamic table. */
  fields(fields: readonly HeaderField[]): Buffer {
    const block = Buffer.concat(fields.map(({ name, value }) => literalField(name, value)))
    return this.#usesTable ? block : this.#withoutTable(block)
  }

  #withoutTable(block: Buffer): Buffer {
    if (!this.#mustEmptyTable) return block
    this.#mustEmptyTable = false
    return Buffer.concat([emptyTableInstruction, block])
  }
}
