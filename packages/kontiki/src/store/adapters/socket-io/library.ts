/**
 * The parts of socket.io-adapter that the adapter uses. Like Kontiki's other entries, this one can
 * be imported without its optional library. Only `createAdapter` then fails, with a clear error.
 */
import { createRequire } from 'node:module'
import type * as SocketIoAdapter from 'socket.io-adapter'

type Library = Pick<typeof SocketIoAdapter, 'Adapter' | 'ClusterAdapter' | 'MessageType'>

/** Lets the adapter's class and tables be defined. `checkLibrary` prevents their use. */
const absent = { Adapter: Object, ClusterAdapter: Object, MessageType: {} } as unknown as Library

/**
 * A bundler includes the package only if it sees the name in a call that it knows. esbuild knows
 * only `require`, which throws in an ES module that is not bundled. webpack knows `createRequire`.
 */
function requireLibrary(): Library {
  try {
    return require('socket.io-adapter')
  } catch {
    return createRequire(import.meta.url)('socket.io-adapter')
  }
}

function load(): Library {
  try {
    const loaded = requireLibrary()
    return loaded.MessageType === undefined ? absent : loaded
  } catch (error) {
    if ((error as { code?: string }).code === 'MODULE_NOT_FOUND') return absent
    throw error
  }
}

const library = load()

/** Throws if socket.io-adapter is missing or too old. */
export function checkLibrary(): void {
  if (library !== absent) return
  throw new Error(
    'kontiki/socket.io needs socket.io-adapter 2.5.4 or later: ' +
      'install or update socket.io and that package',
  )
}

export const Adapter: Library['Adapter'] = library.Adapter
export const ClusterAdapter: Library['ClusterAdapter'] = library.ClusterAdapter
export const MessageType: Library['MessageType'] = library.MessageType
