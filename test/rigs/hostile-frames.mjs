// Data that no Kontiki client or server sends to the TCP port: random bytes, and mutated valid
// frames. The same seed gives the same frames.
import { Random } from 'kontiki/internal/base/random.js'
import * as wire from 'kontiki/internal/consensus/wire/index.js'
import { encodeHello } from '../../packages/kontiki/dist/cluster/transport/handshake.js'
import { hello, withLength } from './fuzz/decoders.mjs'
import { clientRequest, mutated, noise, peerMessage } from './fuzz/inputs.mjs'

export class HostileFrames {
  #random
  #ids

  /** `ids`: the server names that hello frames contain as sender or receiver. */
  constructor(seed, ids) {
    this.#random = new Random(seed)
    this.#ids = ids
  }

  /** Returns one frame after its length, which may be wrong. */
  next() {
    const random = this.#random
    const kind = random.integer(0, 9)
    if (kind === 0) return noise(random, 200)
    if (kind === 1) return withLength(noise(random, 300), random.chance(0.5))
    const isHello = kind <= 6
    const bytes = isHello ? encodeHello(hello(random, this.#ids)) : this.#message()
    const frame = withLength(bytes, isHello)
    return random.chance(0.5) ? frame : mutated(random, frame)
  }

  /** Returns several frames, as sent on one connection. The last one may be incomplete. */
  connection() {
    const frames = Array.from({ length: this.#random.integer(1, 8) }, () => this.next())
    const bytes = Buffer.concat(frames)
    const isCut = this.#random.chance(0.2)
    const length = isCut ? this.#random.integer(0, bytes.length) : bytes.length
    return { frames: frames.length, bytes: bytes.subarray(0, length) }
  }

  /**
   * Returns a valid message. Admin requests are replaced by one that servers reject, since they
   * would execute the others.
   */
  #message() {
    const random = this.#random
    const [from = 'a', to = 'b'] = this.#ids
    if (random.chance(0.3)) return wire.encodeMessage(peerMessage(random, from, to))
    const request = clientRequest(random, random.integer(1, 99))
    const isCarriedOut = request.kind === 'adminRequest'
    return wire.encodeClientMessage(
      isCarriedOut ? wire.requestOf('admin', 1, { json: impossible }) : request,
    )
  }
}

/** A change with an address that no server can have. */
const impossible = JSON.stringify({
  kind: 'change',
  basedOn: 0,
  voters: ['a', 'b', 'c', 'd'],
  learners: [],
  addresses: { d: '127.0.0.1:0' },
  force: false,
})

/** A valid request whose answer is much longer. */
export const statusQuestion = withLength(wire.encodeClientMessage(wire.requestOf('status', 1, {})))
