/** `propose` and `query` on Node.js, which has async contexts. */

import type { Codec } from '../../consensus/state-machine/index.ts'
import { PortableOperations, userCodecs } from '../calls/index.ts'
import { BoundDecoder } from './async-context.ts'

export class Operations<Command, Query, Result, Answer> extends PortableOperations<
  Command,
  Query,
  Result,
  Answer
> {
  /** Returns a decoder that runs in the async context of the current call. */
  protected override decoderOf<T>(codec: Codec<T>): Pick<Codec<T>, 'decode'> {
    return userCodecs.has(codec) ? new BoundDecoder(codec) : codec
  }
}
