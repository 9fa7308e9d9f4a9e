/**
 * `kontiki conformance`: Kontiki's server passes, and a server with a known mistake fails with the
 * rule that it violates.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { MutantBuild } from '../../../test/harness/mutant.ts'
import { runNode } from '../../../test/harness/running.ts'
import { checks } from '../../src/conformance/checks.ts'
import { askAll, type CheckVerdict } from '../../src/conformance/command.ts'
import { readRules } from '../../src/conformance/rules.ts'

const folders: string[] = []
afterAll(() => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true })
})

function folderFor(what: string): string {
  const folder = mkdtempSync(join(tmpdir(), `kontiki-conformance-${what}-`))
  folders.push(folder)
  return folder
}

/** Runs only the check with this name. */
async function ask(
  name: string,
  command: readonly string[],
  patienceMs = 10_000,
): Promise<CheckVerdict> {
  const asked = checks.filter((check) => check.name === name)
  expect(asked.length).toBe(1)
  const [verdict] = await askAll(asked, {
    command,
    folder: folderFor('asked'),
    signal: new AbortController().signal,
    patienceMs,
    quietMs: 500,
    asked: () => {},
  })
  return verdict as CheckVerdict
}

test('Kontiki’s own server passes', async () => {
  const options = ['--json', '--servers', '3', '--seconds', '2']
  const command = ['conformance', ...options, '--', 'bin/raftserver.js']
  const { status, stdout } = await runNode(['bin/kontiki.js', ...command])
  const { verdicts, cluster } = JSON.parse(stdout) as {
    verdicts: CheckVerdict[]
    cluster: { lines: number; blames: unknown[] }
  }
  expect(verdicts.filter(({ blame }) => blame !== null)).toEqual([])
  expect(verdicts.filter(({ undecided }) => undecided !== null)).toEqual([])
  expect(verdicts.length).toBe(checks.length)
  expect(cluster.blames).toEqual([])
  expect(cluster.lines).toBeGreaterThan(0)
  expect(status).toBe(0)
}, 180_000)

describe('a mistake is reported with its rule', () => {
  const build = new MutantBuild()
  afterAll(() => build.remove())

  test.each([
    ['vote-for-anybody', 'a server votes for at most one candidate per term', 'R5'],
    ['vote-without-log-check', 'a shorter log is refused', 'R4'],
    ['duplicate-grants-counted', 'a vote that arrives three times counts once', 'R12'],
    ['truncation-on-duplicate', 'a late, shorter request removes nothing', 'R8'],
    [
      'commit-by-counting-old-terms',
      'entries of an earlier term are not committed by counting',
      'R13',
    ],
    [
      'course-answers-credited-in-full',
      'an answer to a heartbeat does not acknowledge later entries',
      'C8',
    ],
    ['majority-of-even-cluster', 'an entry on two of four servers is not committed', 'R13'],
    ['heartbeat-without-consistency-check', 'a heartbeat about missing entries is refused', 'R6'],
  ])('%s: %s', async (mutant, name, rule) => {
    await build.plant(mutant)
    const { blame } = await ask(name, [join(build.folder, 'bin/raftserver.js'), '--memory'])
    expect(blame?.rule).toBe(rule)
  })

  /** Answers every AppendEntries of term 10 with success, in this way. */
  function programThat(answers: string): string {
    const path = join(folderFor('faulty'), 'server.mjs')
    const code = `
      import { createSocket } from 'node:dgram'
      const own = createSocket('udp4')
      own.bind(Number(process.argv[2].split(':')[1]), '127.0.0.1')
      const success = Uint8Array.from([0x12, 4, 8, 10, 32, 1])
      own.on('message', (bytes, { port }) => { ${answers} })
    `
    writeFileSync(path, code)
    return path
  }

  test.each([
    ['an answer from another port', "createSocket('udp4').send(success, port, '127.0.0.1')", 'C5'],
    ['an unexpected greeting', "own.send('handshake', port, '127.0.0.1')", 'C6'],
    ['silence', '', 'R6'],
    ['agreement to everything', "own.send(success, port, '127.0.0.1')", 'R6'],
    ['an end', 'process.exit(3)', 'R7'],
  ])('%s', async (_what, answers, rule) => {
    const command = [process.execPath, programThat(answers)]
    const { blame } = await ask('entries that do not follow the log are refused', command, 2000)
    expect(blame?.rule).toBe(rule)
  })
})

describe('other correct behaviour is accepted', () => {
  /** Kontiki's server as the child of a program that changes its input and output. */
  function serverBehind(code: string): readonly string[] {
    const path = join(folderFor('wrapped'), 'server.mjs')
    writeFileSync(
      path,
      `import { spawn } from 'node:child_process'
       import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
       const [id, list] = process.argv.slice(2)
       const args = [id, list, '--memory', '--log-file', 'plain.txt']
       const server = spawn(${JSON.stringify(resolve('bin/raftserver.js'))}, args, {
         stdio: ['pipe', 'inherit', 'inherit'],
       })
       ${code}`,
    )
    return [process.execPath, path]
  }

  test.each([
    'the log file has each committed command once, and no no-ops',
    'an entry on a majority is committed',
  ])('blanks after the commas of the log file: %s', async (name) => {
    const command = serverBehind(`
      setInterval(() => {
        if (!existsSync('plain.txt')) return
        const text = readFileSync('plain.txt', 'utf8')
        // The log file is never seen half written.
        writeFileSync('next.txt', text.replaceAll(',', ', '))
        renameSync('next.txt', id.replace(':', '-') + '.log')
      }, 10)`)
    expect(await ask(name, command)).toMatchObject({ blame: null, undecided: null })
  })

  test('a server that takes one line from each read fails only by C16', async () => {
    const command = serverBehind(`
      process.stdin.on('data', (read) => server.stdin.write(String(read).split('\\n')[0] + '\\n'))`)
    const vote = await ask('a suspended server keeps its vote', command)
    expect(vote).toMatchObject({ blame: null, undecided: null })
    const both = await ask('suspend and resume are two commands, even in one read', command)
    expect(both.blame?.rule).toBe('C16')
  })
})

describe('the command', () => {
  test.each([
    [['--only', 'R99', '--', 'true'], 2, /no test for R99/],
    [[], 2, /missing required argument/],
  ])('%j is wrong usage', (args, expected, complaint) => {
    const { status, stderr } = spawnSync('node', ['bin/kontiki.js', 'conformance', ...args], {
      encoding: 'utf8',
    })
    expect(status).toBe(expected)
    expect(stderr).toMatch(complaint)
  })

  test('a program that does not exist fails by C3', () => {
    const args = ['conformance', '--only', 'C3', '--', './no-such-program']
    const { status, stdout } = spawnSync('node', ['bin/kontiki.js', ...args], { encoding: 'utf8' })
    expect(status).toBe(1)
    expect(stdout).toContain(`violated C3: ${readRules().get('C3')}`)
  })
})
