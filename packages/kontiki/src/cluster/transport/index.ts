/** Connections over TCP: framing, the handshake, secrets and TLS. */
export { formatAddress, plainAddress } from './addresses.ts'
export { bindError, ConnectionError, systemCode, TransportError } from './errors.ts'
export { type ControlFrame, decodeControlFrame } from './handshake.ts'
export { lookup } from './host-names.ts'
export { framedLocalSocket } from './local-socket.ts'
export { NodeClock, type NodeClockOptions, suspendedMs } from './node-clock.ts'
export {
  checkPort,
  clusterPort,
  isLoopback,
  type Port,
  type PortSettingNames,
} from './port-rule.ts'
export { secretsIn, tlsForSecrets } from './secret.ts'
export { TcpDialer } from './tcp-dialer.ts'
export { type SharedSlots, SlotPool, TcpListener } from './tcp-listener.ts'
export {
  assumedFilesMax,
  type ConnectionLimits,
  defaultTcpListenerOptions,
  type GivenTcpOptions,
  type TcpDialerOptions,
  type TcpListenerOptions,
} from './tcp-options.ts'
export { Credentials, certifiedNameOf, clusterOf, dayMs, type TlsFiles } from './tls.ts'
export { weaknessOf } from './weak-secret.ts'
export { authorityName, authorityPurposes, certificateOf, purposesOf } from './x509.ts'
