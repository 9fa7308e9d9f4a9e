/** Leaves a benchmark out if its members find no driver of SQLite. */
import { MissingPeer } from '../peers/line-process.mjs'

export function explainDriver(error: Error): never {
  if (!error.message.startsWith('no driver')) throw error
  throw new MissingPeer('it needs Node 24, or: npm run tool -- sqlite driver')
}
