/** The transport over TCP, as far as other folders use it. */

export { formatAddress, plainAddress } from './addresses.ts'
export { bindError, ConnectionError, systemCode, TransportError } from './errors.ts'
export type { ControlFrame } from './handshake.ts'
export { decodeControlFrame } from './handshake.ts'
export { lookup } from './host-names.ts'
export { framedLocalSocket } from './local-socket.ts'
export type { NodeClockOptions } from './node-clock.ts'
export { NodeClock, suspendedMs } from './node-clock.ts'
export type { Port, PortSettingNames } from './port-rule.ts'
export { checkPort, clusterPort, isLoopback } from './port-rule.ts'
export { secretsIn, tlsForSecrets } from './secret.ts'
export { TcpDialer } from './tcp-dialer.ts'
export type { SharedSlots } from './tcp-listener.ts'
export { SlotPool, TcpListener } from './tcp-listener.ts'
export type {
  ConnectionLimits,
  GivenTcpOptions,
  TcpDialerOptions,
  TcpListenerOptions,
} from './tcp-options.ts'
export { assumedFilesMax, defaultTcpListenerOptions } from './tcp-options.ts'
export { Credentials, certifiedNameOf, clusterOf, dayMs, type TlsFiles } from './tls.ts'
export { weaknessOf } from './weak-secret.ts'
export { authorityName, authorityPurposes, certificateOf, purposesOf } from './x509.ts'
