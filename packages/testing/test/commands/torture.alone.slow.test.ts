/** `kontiki torture` with real servers: correct ones, and some with known defects. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Ended, Workplace } from '../../../../test/harness/running.ts'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'

const program = fileURLToPath(new URL('torture-server.mjs', import.meta.url))

let workplace: Workplace
beforeEach(() => {
  workplace = new Workplace()
})
afterEach(() => workplace.remove())

function foldersLeft(): string[] {
  return readdirSync(workplace.folder).filter((name) => name.startsWith('kontiki-torture-'))
}

interface Result {
  readonly verdict: string
  readonly problems: readonly string[]
  readonly faults: Readonly<Record<string, number>>
  readonly operations: { readonly all: { readonly done: number } }
  readonly locks: Readonly<Record<string, number>>
  readonly linearizable: string
  readonly folder: string
}

/**
 * Runs `kontiki torture` with a defect until it is found, each time for longer, since
 * the load of the machine determines what happens within a few seconds.
 */
async function failing(environment: NodeJS.ProcessEnv, args: string[]): Promise<Ended & Result> {
  for (let seconds = 3; ; seconds *= 3) {
    const plan = ['--seconds', String(seconds), '--seed', 'one', '--program', program, '--json']
    const ended = await workplace.run(['torture', ...plan, ...args], '', environment)
    expect(ended.stderr).toBe('')
    const result = JSON.parse(ended.stdout) as Result
    if (result.verdict === 'failed' || seconds > 20) return { ...ended, ...result }
  }
}

function tortured(defect: string, args: readonly string[]): Promise<Ended & Result> {
  return failing({ DEFECT: defect }, ['--no-locks', ...args])
}

/** Runs tortures that must pass, each twice as long as the last, until one has done enough. */
async function passing(args: string[], isEnough: (stdout: string) => boolean): Promise<string> {
  for (let seconds = 4; ; seconds *= 2) {
    const ended = await workplace.run(['torture', '--seconds', String(seconds), ...args])
    expect([ended.status, ended.stderr], ended.stdout).toEqual([0, ''])
    if (isEnough(ended.stdout)) return ended.stdout
    expect(seconds, `too little was done:\n${ended.stdout}`).toBeLessThan(64)
  }
}

/** Whether a summary has at least 100 puts, ranges and transactions that were answered. */
function hasWorked(stdout: string): boolean {
  // On a slow machine, most transactions end with a conflict.
  const rows = [...stdout.matchAll(/^(?:put|range|transaction) +(\d+) +(\d+) /gm)]
  return (
    rows.filter(
      ([, done, conflicts]) => Number(done) > 0 && Number(done) + Number(conflicts) >= 100,
    ).length === 3
  )
}

describe('a torture', () => {
  test('of correct servers passes, and leaves nothing behind', async () => {
    const args = ['--seed', 'one', '--program', program]
    const stdout = await passing(args, hasWorked)
    expect(stdout).toMatch(/^lock: acquired \d+ times?; holders: \d+ paused, .* \d+ killed$/m)
    expect(stdout).toMatch(/^\d+ s, 3 servers, 4 clients; seed one\nfolder \S+\n\n/)
    expect(stdout).toMatch(/^put +\d+ +0 +\d+ +\d+$/m)
    expect(stdout).toMatch(/^changes with unknown outcome that took effect: \d+$/m)
    expect(stdout).toMatch(/^[1-9]\d* faults?: .*\b[a-z]+ [1-9]/m)
    expect(stdout).toMatch(/^longest time without a successful write: \d+\.\d s$/m)
    expect(stdout).toMatch(/\nlinearizable: ok\nverdict: passed\n$/)
    expect(foldersLeft()).toEqual([])
    await workplace.expectNothingLeft()
  }, 300_000)

  test('with changes of the members passes, too', async () => {
    const faults = ['--faults', 'kill,reset']
    // With this timeout a leader stays on a busy machine, so that logs grow in a short time.
    const patient = { KONTIKI_ELECTION_TIMEOUT: '400ms' }
    // Until a server has been replaced and a snapshot taken.
    const hasHadAll = /^members: .* [1-9]\d* replaced; .*\nsnapshots: [1-9]\d* taken, /m
    let shown = ''
    for (let seconds = 12; !hasHadAll.test(shown) && seconds <= 48; seconds *= 2) {
      const args = ['--seconds', String(seconds), '--seed', 'one', '--churn', ...faults]
      const { status, stdout, stderr } = await workplace.run(['torture', ...args], '', patient)
      expect(stderr).toBe('')
      expect(stdout).toMatch(/\nlinearizable: ok\nverdict: passed\n$/)
      expect(status).toBe(0)
      shown = stdout
    }
    expect(shown).toMatch(hasHadAll)
    expect(foldersLeft()).toEqual([])
    await workplace.expectNothingLeft()
  })

  test('keeps its files on request, for other checkers', async () => {
    const args = ['--program', program, '--faults', 'reset', '--keep', '--json']
    const stdout = await passing(args, (shown) => {
      const { operations, locks } = JSON.parse(shown) as Result
      return operations.all.done >= 300 && Math.min(...Object.values(locks)) >= 1
    })
    const { verdict, faults, folder } = JSON.parse(stdout) as Result
    expect(verdict).toBe('passed')
    expect(Object.entries(faults).filter(([, count]) => count > 0)).toEqual([
      ['reset', expect.any(Number)],
    ])
    const { status, stdout: output } = await workplace.run(['check', join(folder, 'history.jsonl')])
    expect(output).toMatch(/history\.jsonl: ok \(\d{3,} operations/)
    expect(status).toBe(0)
    expect(readFileSync(join(folder, 'journal.txt'), 'utf8')).toMatch(
      /"kind":"reset".* strikes [abc]/,
    )
    expect(readFileSync(join(folder, 'a.log'), 'utf8')).toContain('listening on')
    expect(existsSync(join(folder, 'options.json'))).toBe(true)
  }, 300_000)
})

const serverDefects = {
  'acknowledge changes that they lose': async () => {
    const args = ['--faults', 'blackout', '--recovery-seconds', '15']
    const result = await tortured('forgets', args)
    expect(result).toMatchObject({ status: 1, verdict: 'failed' })
    expect(result.problems.join('\n')).toMatch(
      /like another change|got no valid answer|in an answer before|has not reported|was deleted/,
    )
    expect(existsSync(join(result.folder, 'history.jsonl'))).toBe(true)
  },

  'answer changes that they do not execute': async () => {
    const { problems, linearizable, folder } = await tortured('drops', ['--faults', 'reset'])
    expect(linearizable).toBe('illegal')
    expect(problems.join('\n')).toMatch(/a watch reports other changes|revision \d+ puts/)
    expect(readFileSync(join(folder, 'history.html'), 'utf8')).toContain('for the model store')
  },

  'execute repeated requests again': async () => {
    const { problems } = await tortured('repeats', ['--faults', 'unanswer,reset'])
    expect(problems.join('\n')).toContain('the request was executed twice')
  },

  'read old values': async () => {
    const { problems } = await tortured('stale', ['--faults', 'isolate,deafen'])
    expect(problems.join('\n')).toMatch(/^get .* in an answer before|was deleted while/m)
  },

  'have diverged from the others': async () => {
    const { problems } = await tortured('parts', ['--faults', 'reset'])
    // The cluster detects it as well, and the server that differs stops: whichever is first.
    expect(problems[0]).toMatch(
      /^the states of [abc] and [abc] differ after entry \d+|^server b ended unexpectedly /,
    )
  },

  'store more than the limit': async () => {
    const { problems } = await tortured('hoards', ['--churn', '--faults', 'reset'])
    expect(problems[0]).toMatch(/^the directory of [abc] has \d+ bytes; the limit is \d+$/)
  },
}

for (const [name, check] of sampleOf('defects of servers', Object.entries(serverDefects))) {
  test(`it detects servers that ${name}`, check)
}

const lockDefects = sampleOf<[string, RegExp]>('defects of locks', [
  ['deaf', /held the lock together for \d+ ms, and neither signal had aborted/],
  ['forgetful', /the fencing token did not rise/],
])

test.each(lockDefects)('it detects a lock that is %s', async (LOCK_DEFECT, problem) => {
  const NODE_OPTIONS = `--import ${new URL('broken-lock.mjs', import.meta.url)}`
  const { problems } = await failing({ NODE_OPTIONS, LOCK_DEFECT }, ['--faults', 'reset'])
  expect(problems.join('\n')).toMatch(problem)
})

describe('with --etcd', () => {
  test('correct servers pass', async () => {
    const hasWatched = /^etcd's API: [1-9]\d* lists?, \d+ watch(es)? with \d{3,} events/m
    const stdout = await passing(['--etcd'], (shown) => hasWorked(shown) && hasWatched.test(shown))
    expect(stdout).toMatch(/\nverdict: passed\n$/)
  })

  const defects = sampleOf<[string, RegExp]>('defects of watches', [
    ['skips', /the watch after the list at revision \d+ is wrong: revision \d+ is missing/],
    ['swaps', /at which a watch reports other changes/],
  ])

  test.each(defects)('it detects the defect %s', async (defect, problem) => {
    const { problems } = await tortured(defect, ['--etcd', '--faults', 'reset'])
    expect(problems.join('\n')).toMatch(problem)
  })
})

describe('the end of a torture', () => {
  const endless = ['torture', '--seconds', '3600', '--program', program, '--faults', 'pause']

  async function startedWith(args: readonly string[]) {
    const run = workplace.start(args)
    await run.shows(/^folder .+\n/m)
    // The command itself, its guard process, and three servers. The lock's clients follow.
    await waitFor('five processes run', () => workplace.processes().length >= 5)
    return run
  }

  test.each(['start', 'work'])('by Ctrl-C in its %s leaves nothing behind', async (at) => {
    const run = await startedWith(endless)
    const journal = join(workplace.folder, foldersLeft()[0] as string, 'journal.txt')
    if (at === 'work') await waitFor('a fault', () => readFileSync(journal).includes('strikes'))
    run.child.kill('SIGINT')
    const { status, stderr } = await run.end()
    expect(stderr).toBe('')
    expect(status).toBe(130)
    expect(foldersLeft()).toEqual([])
    await workplace.expectNothingLeft()
  })

  test('by SIGKILL leaves nothing behind either, not even suspended servers', async () => {
    const run = await startedWith(endless)
    const folder = join(workplace.folder, foldersLeft()[0] as string)
    // A new process shows the command of its parent, and then that of a shell.
    const servers = () =>
      workplace.processes().filter(({ command }) => /^(?!sh ).*--data-dir/.test(command))
    await waitFor('three servers run', () => servers().length === 3)
    await waitFor('the clients run', () => workplace.processes().length >= 8)
    for (const { pid } of servers()) process.kill(pid, 'SIGSTOP')
    run.child.kill('SIGKILL')
    await run.ended
    await workplace.expectNothingLeft()
    expect(existsSync(folder)).toBe(false)
  })

  test('by a server that does not start is one line, and keeps the server’s output', async () => {
    const args = ['torture', '--seconds', '5', '--program', program]
    const { status, stderr } = await workplace.run(args, '', { DEFECT: 'of another kind' })
    expect(stderr).toMatch(
      /^kontiki torture: [abc] did not start: .*; all files are kept in \S+\n$/,
    )
    expect(status).toBe(1)
    await workplace.expectNothingLeft()
  })
})
