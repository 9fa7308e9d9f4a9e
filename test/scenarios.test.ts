/**
 * Runs every scenario in test/scenarios. Its output must equal the recorded one, line by line.
 * `UPDATE=1` records all outputs again, and the difference is then reviewed like code.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { addAlpo } from '@kontiki/course/internal/alpo-sim/index.js'
import { parseScenario, runScenario } from '@kontiki/testing/internal/sim/index.js'
import { describe, expect, test } from 'vitest'

addAlpo()

const directory = join(import.meta.dirname, 'scenarios')
const isUpdate = process.env.UPDATE === '1'

describe('the scenarios', () => {
  const files = readdirSync(directory).filter((name) => name.endsWith('.txt'))

  test('exist', () => {
    expect(files.length).toBeGreaterThanOrEqual(35)
  })

  for (const file of files) {
    test(file, () => {
      const path = join(directory, file)
      const text = readFileSync(path, 'utf8')
      const result = runScenario(parseScenario(text, `test/scenarios/${file}`))
      if (result.failure !== null) throw result.failure
      if (isUpdate && !result.isAsRecorded) writeFileSync(path, result.text)
      else expect(result.text).toBe(text)
    })

    test(`${file} begins with a description`, () => {
      const opening = readFileSync(join(directory, file), 'utf8').split(/\n(?!#)/u, 1)[0] ?? ''
      // Two sentences at least: the history, and the rule with its section.
      expect(opening).toMatch(/^# .*[.:]\s.*\./su)
      expect(opening).toMatch(/§\d/u)
    })
  }
})
