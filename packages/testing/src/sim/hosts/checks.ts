/** The checks of the simulations of whole servers, in addition to Raft's checkers. */
import { defineChecks } from '../checkers/index.ts'

const names = [
  'a server stops only after a fault',
  'the cluster recovers in time',
  'only damaged files are repaired',
  'a repair keeps the last intact copy',
  'a damaged majority changes nothing',
  'a server votes only after its rebuild',
  'a working voter keeps its vote during faults',
  'a leader keeps the number of voters',
  'a ready cluster survives the loss of a voter',
  'instances form one cluster',
  'only one copy of a directory serves',
  'an unauthenticated peer is refused',
  'an invalid member is refused',
  'a version waits for all members',
  'a command on disk is executed as reported',
  'a stalled state machine stops no cluster',
  'a large write takes only its transmission time',
  'a read overtakes a large write',
  'slowness causes no election',
  'a suspended leader has no lease',
] as const

export const checking: (name: (typeof names)[number], applies?: boolean) => boolean = defineChecks(
  'hosts',
  names,
)
