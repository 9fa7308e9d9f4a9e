/**
 * The reader under the generated code. It extends protobufjs's reader, and rejects what proto3
 * forbids and numbers that JavaScript cannot represent exactly. It changes nothing in protobufjs
 * itself, whose settings apply to the whole process.
 */
import protobuf from 'protobufjs/minimal.js'
import { utf8Decode } from '../../base/bytes.ts'
import * as generated from './generated/raft.js'

/** Why bytes cannot be read. */
export type Unreadable = 'malformed' | 'numberTooLarge' | 'notText'

/** Thrown by `StrictReader` inside the generated decoder, and caught by the decoder's caller. */
export class UnreadableError extends Error {
  readonly code: Unreadable
  override readonly name = 'UnreadableError'

  constructor(code: Unreadable) {
    super(code)
    this.code = code
  }
}

/** A varint has at most ten bytes of seven bits, and the tenth has room for the 64th bit alone. */
const varintBytesMax = 10

/**
 * The type that protobufjs declares for a uint64. The code generated with --force-number accepts
 * and returns numbers instead.
 */
type Uint64 = ReturnType<protobuf.Reader['uint64']>

/** Reads one message. Throws if the bytes are not a valid one. */
export class StrictReader extends protobuf.Reader {
  constructor(bytes: Uint8Array) {
    super(bytes)
    // Set this explicitly, because a global setting of protobufjs could keep unknown fields.
    this.discardUnknown = true
  }

  /** Reads an integer up to 2^53 - 1, without creating a `Long`. */
  override uint64(): Uint64 {
    let value = 0
    let weight = 1
    for (let i = 0; i < varintBytesMax; i++) {
      const byte = this.#nextByte()
      // Exact up to 2^53 - 1. A rounded result is always above that limit, and is rejected below.
      value += (byte & 0x7f) * weight
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) throw new UnreadableError('numberTooLarge')
        return value as unknown as Uint64
      }
      weight *= 128
    }
    throw new UnreadableError('malformed')
  }

  /** Reads text. It is decoded here, because the platform's decoder may accept invalid UTF-8. */
  override stringVerify(): string {
    const text = utf8Decode(this.bytes())
    if (text === null) throw new UnreadableError('notText')
    return text
  }

  /** Validates UTF-8 too, in case the generated code calls this instead of `stringVerify`. */
  override string(): string {
    return this.stringVerify()
  }

  /** Skips `length` bytes, or a varint, whose length protobufjs would not limit. */
  override skip(length?: number): this {
    if (length !== undefined) {
      super.skip(length)
      return this
    }
    for (let i = 1; i <= varintBytesMax; i++) {
      const byte = this.#nextByte()
      if (i === varintBytesMax && byte > 1) break
      if (byte < 0x80) return this
    }
    throw new UnreadableError('malformed')
  }

  #nextByte(): number {
    if (this.pos >= this.len) throw new UnreadableError('malformed')
    return this.buf[this.pos++] as number
  }
}

/*
 * Reads a message into a `Raft`. The generated class keeps only one member of the oneof: after each
 * member that it reads, it deletes all others, some 26 deletions per message, nearly all without
 * effect. The class here remembers which member it has. The result is the same: of several members,
 * the last one counts (docs/internals/wire.md).
 */

type MemberName = NonNullable<generated.Raft['Message']>

/** The generated `decode`, with its untyped parameter for decoding into an existing message. */
const decodeInto = generated.Raft.decode as unknown as (
  reader: StrictReader,
  length: undefined,
  end: undefined,
  depth: number,
  target: RaftWithFastOneof,
) => generated.Raft

/** The generated class, typed without `Message`, so that a subclass can override that accessor. */
const GeneratedRaft: new () => Omit<generated.Raft, 'Message'> = generated.Raft

class RaftWithFastOneof extends GeneratedRaft {
  memberRead: MemberName | null

  constructor() {
    super()
    this.memberRead = null
  }

  get Message(): MemberName | undefined {
    return this.memberRead ?? undefined
  }

  /** The generated code sets this to the name of the oneof field that it has just read. */
  set Message(member: MemberName) {
    if (this.memberRead !== null && this.memberRead !== member) this[this.memberRead] = null
    this.memberRead = member
  }
}

/** Decodes a `Raft` message. Errors of the reader are passed on. */
export function readOneMember(reader: StrictReader): generated.Raft {
  return decodeInto(reader, undefined, undefined, 0, new RaftWithFastOneof())
}

/* Numbers in the messages of the generated code. */

/**
 * Returns the value of a uint64 field, or 0 if the field is absent. According to the generated
 * types, the value is a number, and StrictReader returns one. For an absent field, however,
 * protobufjs has a `Long` of 0.
 */
export function numberOf(field: number | null | undefined): number {
  return typeof field === 'number' ? field : 0
}
