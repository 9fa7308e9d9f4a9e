/** Options: the defaults are valid, and invalid values are named. */
import { describe, expect, test } from 'vitest'
import { clientOptions, defaultClientOptions } from '../../src/consensus/client/index.ts'

describe('options of a client', () => {
  test('have valid defaults', () => {
    expect(clientOptions()).toEqual(defaultClientOptions)
  })

  test('are refused by name if they are invalid', () => {
    for (const name of Object.keys(defaultClientOptions)) {
      for (const value of [0, -1, Number.NaN, '5']) {
        expect(() => clientOptions({ [name]: value }), name).toThrow(name)
      }
    }
    expect(() => clientOptions({ inFlightMax: 1.5 })).toThrow('inFlightMax')
    expect(() => clientOptions({ backoffFirstMs: 100, backoffMostMs: 50 })).toThrow('backoffMostMs')
    expect(() => clientOptions({ requestBytesMax: 2 ** 30 })).toThrow('requestBytesMax')
  })

  test('allow an operation without a time limit', () => {
    expect(clientOptions({ timeoutMs: Number.POSITIVE_INFINITY }).timeoutMs).toBe(Infinity)
    expect(() => clientOptions({ closeTimeoutMs: Number.POSITIVE_INFINITY })).toThrow()
  })
})
