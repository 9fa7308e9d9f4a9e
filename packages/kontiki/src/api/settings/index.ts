/** The settings of servers and clients: their table, and the parsers of their values. */
export {
  channelsOf,
  credentialsOf,
  type Login,
  type LoginSetting,
  type SecretSetting,
  type TlsSetting,
  tlsFilesIn,
  tlsOf,
} from './credentials.ts'
export { refuseDroppedCredentials } from './dropped-credentials.ts'
export { crc32, requireRuntimeFeature } from './runtime.ts'
export {
  checkName,
  parseAddress,
  parseNamedServers,
  parseServers,
  type ServerList,
} from './servers.ts'
export { identifyingSettings, parseSettings, parseValues } from './table.ts'
export { pick, quoted, warnOfError, warnOfIgnored, warnOnce } from './warnings.ts'
