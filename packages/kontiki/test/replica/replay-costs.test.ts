/** The regular work of a member stays small with many commands. */
import { expect, test, vi } from 'vitest'
import { ActiveFeatures } from '../../src/consensus/state-machine/features.ts'
import { activationOf } from '../../src/consensus/state-machine/unused-features.ts'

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
