/**
 * `kontiki sim` and `kontiki explore` from the command line: output, exit statuses, and wrong
 * usage.
 */
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'

function kontiki(...args: string[]): { status: number | null; out: string; err: string } {
  const { status, stdout, stderr } = spawnSync('node', ['bin/kontiki.js', ...args], {
    encoding: 'utf8',
  })
  return { status, out: stdout, err: stderr }
}

describe('kontiki sim', () => {
  test('runs seeds and prints a summary', () => {
    const { status, out } = kontiki('sim', '--seeds', '3', '--servers', '3', '--minutes', '0.05')
    expect(status).toBe(0)
    expect(out).toMatch(/^seeds {6}3, in /)
    expect(out).toMatch(/^coverage {3}\d+ of \d+ situations/m)
    expect(out.trimEnd().endsWith('passed')).toBe(true)
  })

  test('prints it as JSON', () => {
    const { out } = kontiki('sim', '--seed', '5', '--minutes', '0.05', '--faults', 'none', '--json')
    expect(JSON.parse(out)).toMatchObject({ seeds: 1, failure: null, faults: { loss: 0 } })
  })

  test('counts the same in several threads as in one', () => {
    const counts = (...more: string[]) => {
      const given = ['--seeds', '3', '--from', '3', '--servers', '3', '--minutes', '0.02']
      const { status, out } = kontiki('sim', ...given, '--json', ...more)
      expect(status).toBe(0)
      return { ...JSON.parse(out), seconds: 0 }
    }
    expect(counts('--jobs', '2')).toEqual(counts())
  })

  test('prints a trace in columns, the same each time', () => {
    const args = ['sim', '--seed', '5', '--minutes', '0.02', '--trace']
    const lines = kontiki(...args).out.split('\n')
    expect(lines[0]).toMatch(/^ +ms {2}s1 +s2/)
    const events = lines.filter((line) => /^ *\d+\.\d{3} /.test(line))
    expect(events.length).toBeGreaterThan(20)
    const again = kontiki(...args).out.split('\n')
    expect(again.filter((line) => /^ *\d+\.\d{3} /.test(line))).toEqual(events)
  })

  test('--replica runs only openReplica, which every fourth seed also does by default', () => {
    const run = (...more: string[]) => {
      return JSON.parse(kontiki('sim', '--minutes', '0.01', '--json', ...more).out)
    }
    const check = 'replica: a storage opens after each write'
    const only = run('--seed', '4', '--replica')
    expect(only).toMatchObject({ failure: null, messages: 0 })
    expect(only.checks[check]).toBeGreaterThan(0)
    expect(run('--seed', '4').checks[check]).toBe(only.checks[check])
    expect(run('--seed', '2').checks[check]).toBe(0)
  })

  test('a run of replicas is the same in a thread, and obeys --minutes', () => {
    const args = ['sim', '--replica', '--from', '2', '--seeds', '1', '--json']
    const events = (...more: string[]) => JSON.parse(kontiki(...args, ...more).out).events
    const inThread = events('--jobs', '2')
    expect(inThread).toBe(events())
    expect(events('--minutes', '0.001')).toBeLessThan(inThread / 2)
  })

  test('--all-checks fails, and names only the checks that were never active', () => {
    const { status, out } = kontiki('sim', '--seed', '4', '--all-checks')
    const verdict = out.trimEnd().split('\n').at(-1)
    expect(status).toBe(1)
    expect(verdict).toMatch(/^FAILED, never active: .*deploys: a wrong migration loses nothing/)
    expect(verdict).not.toContain('replica: a storage opens')
  })
})

describe('kontiki explore', () => {
  test('prints the number of states, and whether they were all explored', () => {
    const { status, out } = kontiki('explore', '--terms', '1', '--commands', '0', '--crashes', '0')
    expect(status).toBe(0)
    expect(out).toMatch(/^states +\d+ of the cluster/)
    expect(out).toMatch(/^exhausted +yes/m)
  })
})
