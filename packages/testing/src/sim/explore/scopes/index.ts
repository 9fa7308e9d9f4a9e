/** The named scopes of `kontiki explore`. */
import type { NamedScope } from '../scope.ts'
import { courseScopes } from './course.ts'
import { electionScopes } from './elections.ts'
import { leaseScopes } from './leases.ts'
import { membershipScopes } from './membership.ts'
import { offerScopes } from './offers.ts'
import { readScopes } from './reads.ts'
import { replicationScopes } from './replication.ts'
import { snapshotScopes } from './snapshots.ts'

export const namedScopes: readonly NamedScope[] = [
  ...courseScopes,
  ...electionScopes,
  ...replicationScopes,
  ...offerScopes,
  ...readScopes,
  ...leaseScopes,
  ...membershipScopes,
  ...snapshotScopes,
]
