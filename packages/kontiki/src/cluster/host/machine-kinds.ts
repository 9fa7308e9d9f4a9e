/** The kinds of state machines, and how the status of a server shows its kind. */
import type { ServerStatus } from '../../consensus/replica/index.ts'
import { diskFeature, type Features } from '../../consensus/state-machine/index.ts'

/** The kinds, with their names in messages. */
export const machineKinds = {
  store: 'the store',
  defineMachine: 'a machine of defineMachine',
  defineDiskMachine: 'a machine of defineDiskMachine',
  stateMachine: "a StateMachine of the program's own",
  keyValueMachine: 'the key-value machine',
} as const

export type MachineKind = keyof typeof machineKinds

/** Returns the kind of a running server's state machine. The key-value one is not recognized. */
export function kindOfServer({
  machine,
  features,
}: Pick<ServerStatus, 'machine' | 'features'>): MachineKind {
  if (!features) return 'stateMachine'
  return 'compactRevision' in machine ? 'store' : kindOfDefinition(features.known)
}

export function kindOfDefinition({ names }: Features): MachineKind {
  return names.includes(diskFeature) ? 'defineDiskMachine' : 'defineMachine'
}

/** Whether two definitions share no command, and so cannot be versions of one state machine. */
export function isOtherDefinition(one: Features, other: Features): boolean {
  const commands = one.names.filter((name) => name.startsWith('commands.'))
  return commands.length > 0 && !commands.some((name) => other.names.includes(name))
}

/** Describes how the state machines of two servers differ; null if they can be the same. */
export function machineDifference(one: ServerStatus, other: ServerStatus): string | null {
  const [kind, otherKind] = [kindOfServer(one), kindOfServer(other)]
  const runs = `server ${one.id} runs ${machineKinds[kind]}, but ${other.id} runs`
  if (kind !== otherKind) return `${runs} ${machineKinds[otherKind]}`
  const [known, otherKnown] = [one.features?.known, other.features?.known]
  const isOther = known && otherKnown && isOtherDefinition(known, otherKnown)
  return isOther ? `${runs} one with other commands` : null
}
