/** `openClient` and `openAdmin`: calls, administration and backups of a cluster over TCP. */
export {
  type AddSettings,
  type Admin,
  type AdminSettings,
  type ChangeSettings,
  ClusterAdmin,
  openAdmin,
  type RemoveSettings,
  takeSteps,
} from './admin.ts'
export {
  type BackupHeader,
  type BackupSettings,
  backupFormat,
  backupHashBytes,
  backupUnit,
  paddingAfter,
} from './backup.ts'
export { checkedDigest, damaged, partsOf, type ReadableFile } from './backup-file.ts'
export { ObservingClient } from './observing-client.ts'
export {
  type Client,
  type ClientSettings,
  type DiskClientSettings,
  type MachineClient,
  type MachineClientSettings,
  openClient,
  type ServerReport,
  TcpClient,
} from './open-client.ts'
