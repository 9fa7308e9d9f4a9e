/** The settings of servers and clients: their table, and the parsers of their values. */

export type { Login, LoginSetting, SecretSetting, TlsSetting } from './credentials.ts'
export { channelsOf, credentialsOf, tlsFilesIn, tlsOf } from './credentials.ts'
export { refuseDroppedCredentials } from './dropped-credentials.ts'
export { crc32, requireRuntimeFeature } from './runtime.ts'
export type { ServerList } from './servers.ts'
export { checkName, parseAddress, parseNamedServers, parseServers } from './servers.ts'
export { identifyingSettings, parseSettings, parseValues } from './table.ts'
export * from './warnings.ts'
