/** etcd's optional features. Until version 3.5 each had a flag, and now they have gates. */
import { parseSwitch } from 'kontiki/internal/base/quantities.js'
import { isOn, listOf } from './tls.ts'

/** The gates with an effect, and their earlier flags. */
const flagOf = {
  InitialCorruptCheck: 'initial-corrupt-check',
  CompactHashCheck: 'compact-hash-check-enabled',
  LeaseCheckpoint: 'enable-lease-checkpoint',
  LeaseCheckpointPersist: 'enable-lease-checkpoint-persist',
} as const

type Flags = ReadonlyMap<string, string>

function gatesIn(flags: Flags): Map<string, boolean> {
  const gates = new Map<string, boolean>()
  for (const gate of listOf(flags.get('feature-gates'))) {
    const [name = '', value] = gate.split('=').map((part) => part.trim())
    const isOpen = value === undefined ? null : parseSwitch(value)
    if (isOpen === null) {
      throw new Error(`--feature-gates must have NAME=true or NAME=false; it has '${gate}'`)
    }
    gates.set(name, isOpen)
  }
  return gates
}

export function hasFeature(flags: Flags, gate: keyof typeof flagOf): boolean {
  return gatesIn(flags).get(gate) ?? isOn(flags, flagOf[gate])
}

export function gatesWithoutEffect(flags: Flags): string[] {
  return [...gatesIn(flags).keys()].filter((name) => !Object.hasOwn(flagOf, name))
}
