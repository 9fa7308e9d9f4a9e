/** Seeds the generator of base/random.ts from the operating system. */
import { randomBytes } from 'node:crypto'
import { Random } from '../../base/random.ts'

/** Returns a random generator with a new seed. */
export function makeRandom(): Random {
  return new Random(randomBytes(16).toString('hex'))
}
