/** `kontiki sim --protocol alpo`: its output and its exit status. */
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'

function kontiki(...args: string[]): { status: number | null; out: string; err: string } {
  const { status, stdout, stderr } = spawnSync('node', ['bin/kontiki.js', ...args], {
    encoding: 'utf8',
  })
  return { status, out: stdout, err: stderr }
}

describe('kontiki sim --protocol alpo', () => {
  test('prints each violation with its seed, history and scenario, and ends with status 1', () => {
    const { status, out } = kontiki('sim', '--protocol', 'alpo', '--seeds', '60')
    expect(status).toBe(1)
    expect(out).toMatch(/^two votes in one term: \d+ seeds?, first \d+$/m)
    expect(out).toMatch(/^ {2}replay {3}kontiki sim --protocol alpo --seed \d+ .*--trace$/m)
    expect(out).toContain('test/scenarios/alpo-two-votes.txt')
    expect(out).toMatch(/^seeds +60, in/m)
    expect(out).not.toContain('UNKNOWN')
  })

  test('finds no violation without faults, and reports that the known ones are missing', () => {
    const quiet = ['sim', '--protocol', 'alpo', '--seeds', '3', '--faults', 'none']
    expect(kontiki(...quiet).status).toBe(0)
    const { status, out } = kontiki(...quiet, '--expect-known')
    expect(status).toBe(1)
    expect(out).toMatch(/^NOT as expected$/m)
  })

  test('prints one JSON object', () => {
    const { status, out } = kontiki('sim', '--protocol', 'alpo', '--seeds', '30', '--json')
    const survey = JSON.parse(out) as { seeds: number; findings: { name: string }[] }
    expect(survey.seeds).toBe(30)
    expect(status).toBe(survey.findings.length > 0 ? 1 : 0)
  })
})
