/** The parts of socket.io-adapter that the adapter uses, with a clear error for an old version. */
import * as library from 'socket.io-adapter'

if (library.MessageType === undefined) {
  throw new Error(
    'kontiki/socket.io needs socket.io-adapter 2.5.4 or later: update socket.io and that package',
  )
}

export const Adapter: typeof library.Adapter = library.Adapter
export const ClusterAdapter: typeof library.ClusterAdapter = library.ClusterAdapter
export const MessageType: typeof library.MessageType = library.MessageType
