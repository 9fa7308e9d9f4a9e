/** All groups of the sweep, in the order in which they run. */
import { adapterGroup } from './adapter-rows.ts'
import { channelGroup } from './channel-rows.ts'
import { courseGroup } from './course-rows.ts'
import { etcdGroup } from './etcd-rows.ts'
import { keyGroups } from './key-rows.ts'
import { libsqlGroup } from './libsql-rows.ts'
import { machineGroup } from './machine-rows.ts'
import { ormGroups } from './orm-rows.ts'
import { queueGroup } from './queue-rows.ts'
import { shellGroup } from './shell-rows.ts'
import { sqlReadGroups } from './sql-read-rows.ts'
import { sqlSchemaGroups } from './sql-schema-rows.ts'
import { sqlWriteGroups } from './sql-write-rows.ts'
import { startGroup } from './start-rows.ts'
import type { SweepGroup } from './sweep-group.ts'

export const groups: readonly SweepGroup[] = [
  ...sqlReadGroups,
  ...sqlWriteGroups,
  ...sqlSchemaGroups,
  ...ormGroups,
  libsqlGroup,
  shellGroup,
  ...keyGroups,
  channelGroup,
  queueGroup,
  adapterGroup,
  machineGroup,
  etcdGroup,
  startGroup,
  courseGroup,
]
