/** The kontiki command itself: its help, and how it ends with bad input and wrong usage. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { tableLines } from '@kontiki/server/internal/cli/output.js'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { Workplace } from '../harness/running.ts'

let workplace: Workplace
beforeEach(() => {
  workplace = new Workplace()
})
afterEach(() => workplace.remove())

describe('kontiki', () => {
  test('lists every command on a separate line with --help', async () => {
    const { status, stdout, stderr } = await workplace.run(['--help'])
    expect(stderr).toBe('')
    expect(status).toBe(0)
    for (const name of ['serve', 'kv', 'status', 'demo', 'verify', 'check', 'explore']) {
      expect(stdout).toMatch(new RegExp(`^  ${name} +\\S.*$`, 'm'))
    }
  })

  test('prints the version of the package with --version', async () => {
    const packageFile = new URL('../../packages/server/package.json', import.meta.url)
    const { version } = JSON.parse(readFileSync(packageFile, 'utf8'))
    const { status, stdout } = await workplace.run(['--version'])
    expect(stdout).toBe(`${version}\n`)
    expect(status).toBe(0)
  })

  test.each([
    [['sing'], "unknown command 'sing'"],
    [['verify', '--loud'], "unknown option '--loud'"],
  ])('reports wrong usage in one line with a hint, and status 2: %j', async (args, complaint) => {
    const { status, stdout, stderr } = await workplace.run(args)
    expect(stdout).toBe('')
    const lines = stderr.split('\n')
    expect(lines[0]).toMatch(/^kontiki: /)
    expect(lines[0]).toContain(complaint)
    expect(lines[1]).toMatch(/^kontiki: see kontiki( verify)? --help$/)
    expect(lines.slice(2)).toEqual([''])
    expect(status).toBe(2)
  })

  test('shows the help without a command, with status 2', async () => {
    const { status, stdout, stderr } = await workplace.run([])
    expect(stdout).toBe('')
    expect(stderr).toMatch(/^Usage: kontiki <command>/)
    expect(status).toBe(2)
  })

  test('reports bad input in one line, with status 1', async () => {
    mkdirSync(join(workplace.folder, 'kontiki-data'))
    writeFileSync(join(workplace.folder, 'kontiki-data', 'thesis.txt'), 'mine')
    const { status, stdout, stderr } = await workplace.run(['demo', '--fresh'])
    expect(stdout).toBe('')
    expect(stderr).toMatch(/^kontiki demo: \.\/kontiki-data\/ has no servers\.txt, .*\n$/)
    expect(status).toBe(1)
    expect(readdirSync(join(workplace.folder, 'kontiki-data'))).toEqual(['thesis.txt'])
  })

  test('does not load code that only other commands need', async () => {
    const marks = [/\bfunction demoCommand\b/, /\bSimDisk\b/, /\bfunction verifyCommand\b/]
    const marksLoadedBy = async (command: string): Promise<boolean[]> => {
      const folder = join(workplace.folder, command)
      await workplace.run([command, '--help'], '', { NODE_V8_COVERAGE: folder })
      const reports = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8'))
      const urls = reports.join().match(/file:[^"]+/g) ?? []
      const code = urls.map((url) => readFileSync(new URL(url), 'utf8')).join()
      return marks.map((mark) => mark.test(code))
    }
    expect(await marksLoadedBy('demo')).toEqual([true, false, false])
    expect((await marksLoadedBy('sim'))[1]).toBe(true)
    expect((await marksLoadedBy('verify'))[2]).toBe(true)
  })
})

describe('a table', () => {
  const columns = [{ title: 'name' }, { title: 'lines', align: 'right' as const }]

  test('is aligned in columns, numbers to the right', () => {
    const rows = [
      ['a', '1000'],
      ['longer', '7'],
    ]
    expect(tableLines(columns, rows)).toEqual(['name    lines', 'a        1000', 'longer      7'])
  })

  test('is aligned in spite of colours', () => {
    const rows = [
      ['\u001b[31mred\u001b[39m', '1'],
      ['plain', '2'],
    ]
    const lines = tableLines(columns, rows).map((line) => stripVTControlCharacters(line))
    expect(lines).toEqual(['name   lines', 'red        1', 'plain      2'])
  })

  test('may have rows with missing cells', () => {
    expect(tableLines(columns, [['a']])).toEqual(['name  lines', 'a'])
  })
})
