/**
 * Connections between clients and servers. They carry whole frames in order, each at most once, and
 * may end at any time. They do not interpret the frames. Implemented over TCP and in the simulator.
 * No function throws, and no handler is called during a call of these functions.
 */

/** One end of a connection. */
export interface Connection {
  /**
   * Sends a frame. Returns false if it is not accepted, because too much is waiting, the frame is
   * too large or the connection is closed. Accepted frames are sent in order, but only an answer
   * proves that one has arrived. The caller must not change the bytes afterwards.
   */
  send(frame: Uint8Array): boolean
  /**
   * Closes the connection. Frames accepted before are still sent if the other end reads them soon.
   * After this call no more frames are delivered, but `closed` is still called once.
   */
  close(): void
  /** The `host:port` of the other end, for log messages. */
  readonly remote: string
  /** The common name in the verified certificate of the other end; '' if there is none. */
  readonly certifiedName?: string
}

/*
 * Signs of progress (receipts). On a slow link a ping waits behind the data, so its pong would come
 * too late to show that the connection works. So the sender puts pings between its frames, and the
 * receiver sends unsolicited pongs while a frame is slowly arriving.
 */

/** The sender inserts a ping each time it has sent this many bytes. */
export const pingEveryBytes: number = 32 * 1024

/** While a frame takes longer than this to arrive, the receiver sends pongs at this interval. */
export const progressPongEveryMs = 20

/** The end of a connection at which data is arriving. */
export type ArrivalPlace = 'here' | 'there'

/** The callbacks for one end of a connection. */
export interface ConnectionHandlers {
  /** A frame has arrived. The receiver may keep the bytes. */
  frame(bytes: Uint8Array): void
  /** A slow transfer progresses: data arrived `here`, or the other end confirmed it (`there`). */
  arriving?(where: ArrivalPlace): void
  /** The connection has ended. Called once, last. `error` is null after a normal close. */
  closed(error: Error | null): void
}

/** The callbacks for the end that has opened the connection. */
export interface ConnectionEvents extends ConnectionHandlers {
  /** The other end has accepted the connection. Frames sent earlier wait for this. */
  opened(): void
}

export interface Dialer {
  /** Connects to `host:port`. If this fails, `closed` is called without `opened`. */
  connect(address: string, events: ConnectionEvents): Connection
}

/** Accepts an incoming connection and returns the callbacks for it. */
export type Listener = (connection: Connection) => ConnectionHandlers
