/** `propose` and `query` on Node.js, which has async contexts. */
import { PortableOperations, userCodecs } from '../calls/index.ts'
import type { Codec } from '../state-machine/index.ts'
import { BoundDecoder } from './async-context.ts'

export {
  asCheap,
  type ByteClient,
  bytesCodecs,
  type CallSettings,
  type CodecsForBytes,
  call,
  checkFunction,
  checkSignal,
  codecsOf,
  encodeValue,
  type GivenCodecs,
  isMarkedCheap,
  type OperationSettings,
  type OperationsCore,
  operationOptions,
  type ProposeSettings,
  promised,
  proposeOptions,
  type QuerySettings,
  queryOptions,
  rejectWithCallerStack,
  type Synchronous,
  urgentSettings,
} from '../calls/index.ts'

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
