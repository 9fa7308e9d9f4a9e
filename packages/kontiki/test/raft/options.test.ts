/** Options: the defaults are valid, and an invalid value is refused with its name and a reason. */
import { describe, expect, test } from 'vitest'
import { OptionError } from '../../src/base/options.ts'
import { defaultOptions, type RaftOptions, raftOptions } from '../../src/consensus/raft/index.ts'

test('the defaults are valid options', () => {
  expect(raftOptions()).toEqual(defaultOptions)
  expect(raftOptions({ heartbeatIntervalMs: 20 })).toEqual({
    ...defaultOptions,
    heartbeatIntervalMs: 20,
  })
})

describe('an invalid option is refused:', () => {
  const cases: [Partial<RaftOptions>, string][] = [
    [{ electionTimeoutMinMs: 0 }, 'electionTimeoutMinMs must be a number from 1 up; it is 0'],
    [{ electionTimeoutMaxMs: 149 }, 'electionTimeoutMaxMs must be a number from 150 up; it is 149'],
    [{ heartbeatIntervalMs: 0 }, 'heartbeatIntervalMs must be'],
    [{ heartbeatIntervalMs: 150 }, 'heartbeatIntervalMs must be below electionTimeoutMinMs (150)'],
    [{ electionTimeoutMaxMs: Number.POSITIVE_INFINITY }, 'electionTimeoutMaxMs must be'],
    [{ electionTimeoutMinMs: Number.NaN }, 'electionTimeoutMinMs must be'],
    [{ appendEntriesBytesMax: 0 }, 'appendEntriesBytesMax must be'],
    [{ inflightMessagesMax: 0 }, 'inflightMessagesMax must be'],
    [{ inflightBytesMax: 0 }, 'inflightBytesMax must be'],
    [{ commandBytesMax: 0 }, 'commandBytesMax must be'],
    [{ uncommittedBytesMax: 0 }, 'uncommittedBytesMax must be'],
    [{ applyEntriesMax: 0 }, 'applyEntriesMax must be'],
    [{ diskStallTimeoutMs: 0 }, 'diskStallTimeoutMs must be null or a number from 1 up; it is 0'],
    [{ applyEntriesMax: -1 }, 'applyEntriesMax must be'],
    [{ leaseClockDriftMax: 0.01 }, 'leaseClockDriftMax needs preVote'],
  ]
  for (const [given, message] of cases) {
    test(message, () => {
      expect(() => raftOptions(given)).toThrow(OptionError)
      expect(() => raftOptions(given)).toThrow(message)
      try {
        raftOptions(given)
      } catch (error) {
        expect(error).toMatchObject({ code: 'INVALID_OPTION', option: message.split(' ')[0] })
      }
    })
  }
})

function optionsWith(name: string, value: unknown): RaftOptions {
  return raftOptions({ preVote: true, [name]: value } as object)
}

const plainOptions = Object.entries(defaultOptions).filter(
  ([name, value]) => typeof value !== 'function' && name !== 'diskSilenceMaxMs',
)

test.each(plainOptions)('%s refuses negative numbers, NaN and texts', (name) => {
  for (const value of [-0.001, Number.NaN, 'text']) {
    expect(() => optionsWith(name, value)).toThrow(`${name} must be`)
  }
})

test.each([
  ['announceDelayMs', 0],
  ['trailingEntriesMax', 0],
  ['trailingBytesMax', 0],
  ['heldBytesMax', 0],
  ['leaseClockDriftMax', 0],
  ['heartbeatIntervalMs', 1],
  ['diskStallTimeoutMs', 1],
  ['readsMax', 1],
  ['snapshotChunkBytesMax', 1],
  ['adaptiveTimeoutMaxMs', 150],
])('the lowest value of %s is %i', (name, least) => {
  expect(optionsWith(name, least)).toMatchObject({ [name]: least })
  expect(() => optionsWith(name, least - 1)).toThrow(`${name} must be`)
})
