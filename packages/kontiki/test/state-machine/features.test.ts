/** When new features of a state machine become active, and servers that lack active ones. */
import { describe, expect, test } from 'vitest'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  ActiveFeatures,
  encodeSessionCommand,
  type FeatureStatus,
  type Features,
  featuresToActivate,
  ProgramOutdated,
  SessionMachine,
} from '../../src/consensus/state-machine/index.ts'
import { StoreMachine } from '../../src/store/machine/index.ts'

const first: Features = { version: 1, names: ['commands.add'] }
const second: Features = { version: 2, names: ['commands.add', 'commands.reset'] }
const third: Features = { version: 3, names: ['commands.add', 'commands.clear', 'commands.reset'] }

const having = (known: Features, active: Features | null = first): FeatureStatus => {
  return { known, active }
}

describe('the leader activates', () => {
  test('what all members have, and nothing while one does not answer', () => {
    expect(featuresToActivate(having(third), [having(second), having(third)])).toEqual(second)
    expect(featuresToActivate(having(third), [having(second), having(first)])).toBeNull()
    expect(featuresToActivate(having(third), [having(third), null])).toBeNull()
    expect(featuresToActivate(having(second, second), [having(third)])).toBeNull()
  })

  test('what the members have that answer, if nothing is active yet', () => {
    expect(featuresToActivate(having(third, null), [having(second, null), null])).toEqual(second)
  })
})

describe('a server', () => {
  test('keeps active features, whatever a later entry contains', () => {
    const features = new ActiveFeatures(third)
    for (const one of [third, first]) features.activate(one)
    expect(features.active).toEqual(third)
    expect([features.has('commands.clear'), features.has('commands.other')]).toEqual([true, false])
  })

  test('stops if its program lacks active features', () => {
    const features = new ActiveFeatures(first)
    features.activate(first)
    expect(() => features.activate(second)).toThrow(ProgramOutdated)
    expect(() => features.restore(second)).toThrow(/does not have version 2, commands.reset/)
    expect(features.active).toEqual(first)
  })
})

test('a store stops when the cluster activates a version that it does not have', () => {
  const activate = (version: number) => {
    const features = { version, names: [] }
    const command = encodeSessionCommand({ kind: 'activate', timeMs: 0, features })
    return new SessionMachine(new StoreMachine()).apply(entry(1, 1, 'session', command))
  }
  expect(activate(1)).toEqual({ kind: 'nothing' })
  expect(() => activate(2)).toThrow(ProgramOutdated)
})
