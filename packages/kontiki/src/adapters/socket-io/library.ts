/**
 * The parts of socket.io-adapter that the adapter uses. Like Kontiki's other entries, this one can
 * be imported without its optional library. Only `createAdapter` then fails, with a clear error.
 */
import type * as SocketIoAdapter from 'socket.io-adapter'

type Library = Pick<typeof SocketIoAdapter, 'Adapter' | 'ClusterAdapter' | 'MessageType'>

/** Lets the adapter's class and tables be defined. `checkLibrary` prevents their use. */
const absent = { Adapter: Object, ClusterAdapter: Object, MessageType: {} } as unknown as Library

function load(): Library {
  // With an import, the build would add this module of Node to the code that the core loads.
  const { createRequire } = process.getBuiltinModule('node:module')
  try {
    const loaded: Library = createRequire(import.meta.url)('socket.io-adapter')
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
    'kontiki/socket.io needs socket.io-adapter 2.5.4 or later in node_modules: ' +
      'install or update socket.io and that package',
  )
}

export const Adapter: Library['Adapter'] = library.Adapter
export const ClusterAdapter: Library['ClusterAdapter'] = library.ClusterAdapter
export const MessageType: Library['MessageType'] = library.MessageType
