/** The regular work of a member stays small with a large state or many commands. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { StateHasher } from '../../src/api/machines/state-hash.ts'
import { ActiveFeatures } from '../../src/consensus/state-machine/features.ts'
import { activationOf } from '../../src/consensus/state-machine/unused-features.ts'

test.each([10_000, 100_000])(
  '%i keys are listed rarely, and a shrunk state is hashed',
  (length) => {
    const users = Object.fromEntries(Array.from({ length }, (_, at) => [`user${at}`, at]))
    const hasher = new StateHasher({ version: 1, names: [] }, {})
    const keys = vi.spyOn(Object, 'keys')
    onTestFinished(() => keys.mockRestore())
    for (let record = 0; record < 20; record++) hasher.hash({ users }, false, true)
    expect(keys.mock.calls.filter(([object]) => object === users).length).toBe(1)
    const later = Array.from({ length: 200 }, () => hasher.hash({ users: {} }, false, true))
    expect(later.at(-1)).not.toBeNull()
  },
)

test("a leader's check of the features grows linearly with the number of commands", () => {
  const matchesFor = (length: number): number => {
    const commands = Array.from({ length }, (_, at) => `machines.shop.commands.c${at}`)
    const known = { version: 1, names: ['machines.shop@1', ...commands] }
    const features = new ActiveFeatures(known)
    features.restore({ version: 1, names: known.names.slice(0, -1) })
    const exec = vi.spyOn(RegExp.prototype, 'exec')
    const round = { answers: [features.status], agreed: known, used: [], isFirstProgram: false }
    activationOf(features, round)
    const count = exec.mock.calls.length
    exec.mockRestore()
    return count
  }
  expect(matchesFor(100)).toBeLessThan(11 * matchesFor(10))
})
