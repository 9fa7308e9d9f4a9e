/** Recorded histories with known verdicts, in each format. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import {
  casRegisterCodec,
  casRegisterModel,
  check,
  commandLogCodec,
  commandLogModel,
  diagnose,
  type History,
  jsonLinesModel,
  keyValueModel,
  type Model,
  parseJepsen,
  parseJsonLines,
  parseKvLines,
} from '../../src/linearizability/index.ts'

const histories = fileURLToPath(new URL('./histories/', import.meta.url))

function verdictOf<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: History<Input, Output>,
): string {
  const result = check(model, history)
  const diagnosis = diagnose(model, result)
  expect(diagnosis !== null).toBe(result.verdict === 'illegal')
  if (diagnosis !== null) {
    expect(diagnosis.isShortest).toBe(true)
    expect(diagnosis.isConflictMinimal).toBe(true)
    expect(diagnosis.conflict.length).toBeLessThan(10)
  }
  return result.verdict
}

function read(file: string): string {
  return readFileSync(file, 'utf8')
}

describe('a recorded history', () => {
  test.each([
    ['lost-update.jepsen.log', 'illegal'],
    ['timeouts.jepsen.log', 'ok'],
  ])('%s is %s', (file, verdict) => {
    expect(verdictOf(casRegisterModel, parseJepsen(read(join(histories, file))))).toBe(verdict)
  })

  test.each([
    ['stale-get.kv.txt', 'illegal'],
    ['appends.kv.txt', 'ok'],
  ])('%s is %s', (file, verdict) => {
    expect(verdictOf(keyValueModel, parseKvLines(read(join(histories, file))))).toBe(verdict)
  })

  test('lost-append.jsonl is illegal', () => {
    const text = read(join(histories, 'lost-append.jsonl'))
    expect(jsonLinesModel(text)).toBe('command-log')
    expect(verdictOf(commandLogModel(), parseJsonLines(text, commandLogCodec))).toBe('illegal')
  })

  test('registers.jsonl is ok', () => {
    const text = read(join(histories, 'registers.jsonl'))
    expect(jsonLinesModel(text)).toBe('cas-register')
    expect(verdictOf(casRegisterModel, parseJsonLines(text, casRegisterCodec))).toBe('ok')
  })
})
