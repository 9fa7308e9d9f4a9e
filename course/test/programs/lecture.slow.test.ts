/**
 * course/lecture.md and course/alpo.md: every command in them runs, all ten questions have an
 * answer, and the code that they name exists.
 */
import { readFileSync } from 'node:fs'
import { beforeAll, describe, expect, test } from 'vitest'
import { runNode } from '../../../test/harness/running.ts'

function read(path: string): string {
  return readFileSync(path, 'utf8')
}

/** The lines of code blocks that call Kontiki's programs, without the comments next to them. */
function commandsIn(text: string): string[][] {
  const blocks = [...text.matchAll(/^```\n(.*?)^```/gms)].map(([, block = '']) => block)
  return blocks
    .flatMap((block) => block.split('\n'))
    .filter((line) => line.startsWith('node bin/kontiki.js '))
    .map((line) => (line.split(/ {2,}/)[0] as string).split(' ').slice(1))
}

const lecture = read('course/lecture.md')
const experiments = commandsIn(lecture).filter((words) => words[1] === 'experiment')

/** Each section that runs scenarios or the simulator, with the output that it says to look for. */
const demonstrations = lecture.split(/^#+ /m).flatMap((section) => {
  const commands = commandsIn(section).filter((words) => words[1] !== 'experiment')
  const advice = section.slice(section.indexOf('Look for '))
  const quoted = [...advice.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text)
  return commands.length === 0 ? [] : [{ title: section.split('\n')[0], commands, quoted }]
})

let listed: { name: string; trials: number | null }[] = []

beforeAll(async () => {
  listed = JSON.parse((await runNode(['bin/kontiki.js', 'experiment', 'list', '--json'])).stdout)
})

describe('course/lecture.md', () => {
  test('answers ten questions, each with a command and a link to the page', () => {
    const sections = lecture.split(/^## /m).filter((section) => /^L\d/.test(section))
    expect(sections.map((section) => section.split(' ')[0])).toEqual(
      Array.from({ length: 10 }, (_, i) => `L${i + 1}`),
    )
    for (const section of sections) {
      expect(commandsIn(section).length).toBe(1)
      const [advice, link] = section.trim().split('\n\n').slice(-2)
      expect(advice).toMatch(/^Look for /)
      expect(link).toMatch(/^\[Watch L\d+ in the browser\]/)
    }
  })

  test('names every experiment except that of course/alpo.md', () => {
    const names = listed.map(({ name }) => name)
    const named = new Set(experiments.map((words) => words[2]))
    expect(names.filter((name) => !named.has(name))).toEqual(['alpo-vs-raft'])
  })

  test.each(['lecture', 'alpo'])('course/%s.md names existing code', (page) => {
    const text = read(`course/${page}.md`)
    const named = [...text.matchAll(/`(\w+)`(?: in|,)\s+`((?:packages|course)\/[\w/.-]+)`/g)]
    expect(named.length).toBeGreaterThan(3)
    for (const [, name, file = ''] of named) {
      const withoutImports = read(file).replace(/^import [^']*'.*'$/gm, '')
      expect(withoutImports, file).toContain(name)
    }
  })
})

describe('the commands', () => {
  test.each(experiments)('%s %s %s', async (...words) => {
    const found = listed.find(({ name }) => name === words[2])
    // A few trials show that the command is correct. The results are tested with the experiments.
    const few = found?.trials == null ? [] : ['--trials', '2', '--no-plot']
    const { status, stdout, stderr } = await runNode([...words, ...few])
    expect(stderr).toBe('')
    expect(status).toBe(0)
    expect(stdout).toMatch(/\n\nConclusion\n\n(.+\n)+$/)
    expect(stdout.split('\n').length).toBeGreaterThan(10)
    expect(stdout.split('\n').filter((line) => line.length > 120)).toEqual([])
  })

  test.each(demonstrations)('$title', async ({ commands, quoted }) => {
    let output = ''
    for (const words of commands) {
      const { status, stdout, stderr } = await runNode(words)
      expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
      output += stdout
    }
    expect(quoted.filter((text) => !output.includes(text))).toEqual([])
  })

  test.each(commandsIn(read('course/alpo.md')))('%s %s %s', async (...words) => {
    const isBreach = words.includes('sim')
    const { status, stdout, stderr } = await runNode(words)
    expect(stderr).toBe('')
    expect(status).toBe(isBreach ? 1 : 0)
    expect(stdout).toMatch(isBreach ? /alpo-\S+\.txt/ : /ALPO +\| +Raft.*\nConclusion\n/s)
  })
})
