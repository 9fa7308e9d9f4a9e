/**
 * The demo with real servers: its output with a pipe as input, and that it leaves no process
 * behind.
 */
import { createSocket } from 'node:dgram'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { Workplace } from '../../../test/harness/running.ts'

let workplace: Workplace
beforeEach(() => {
  workplace = new Workplace()
})
afterEach(() => workplace.remove())

const dataFolder = (): string => join(workplace.folder, 'kontiki-data')

function serverList(): string {
  return readFileSync(join(dataFolder(), 'servers.txt'), 'utf8')
}

/** The rows of each table that `status` has printed, as cells. */
function statusRows(stdout: string): string[][] {
  return (stdout.match(/^ +[123] {2}127\.0\.0\.1:\d+ .*$/gm) ?? []).map((row) =>
    row.trim().split(/ +/),
  )
}

describe('kontiki demo, without a terminal', () => {
  test('commits commands on three servers, shows the leader, and ends with its input', async () => {
    const { status, stdout, stderr } = await workplace.run(['demo'], 'alpha\nbeta-1\nstatus\n')
    expect(stderr).toBe('')
    expect(stdout).toContain('./kontiki-data/')
    expect(stdout).toMatch(/^server [123] became leader in term \d+$/m)
    expect(stdout).toMatch(/^committed alpha at index \d+ in term \d+$/m)
    expect(stdout).toMatch(/^committed beta-1 at index \d+ in term \d+$/m)
    const rows = statusRows(stdout)
    expect(rows.map(([server]) => server)).toEqual(['1', '2', '3'])
    const states = rows.map(([, , state]) => state)
    expect(states.sort()).toEqual(['follower', 'follower', 'leader'])
    const ends = rows.map(([, , , term, commitIndex, lastLine]) => [term, commitIndex, lastLine])
    expect(new Set(ends.map(String)).size).toBe(1)
    expect(ends[0]?.[2]).toMatch(/^\d+,\d+,beta-1$/)
    expect(status).toBe(0)
    const files = readdirSync(dataFolder()).filter((name) => name.endsWith('.log'))
    expect(files).toHaveLength(3)
    for (const name of files) {
      const text = readFileSync(join(dataFolder(), name), 'utf8')
      expect(text).toMatch(/^\d+,\d+,alpha\n\d+,\d+,beta-1\n$/)
    }
    await workplace.expectNothingLeft()
  })

  test('suspends, resumes, kills and starts servers', async () => {
    const script = [
      ...['first', 'kill 1', 'second', 'status', 'start 1', 'suspend 2', 'third', 'status'],
      ...['resume 2', 'fourth', 'status', 'log', 'log 3', 'print 3'],
    ]
    const { status, stdout, stderr } = await workplace.run(['demo'], script.join('\r\n'))
    expect(stderr).toBe('')
    const rows = statusRows(stdout)
    expect(rows).toHaveLength(9)
    expect(rows[0]?.slice(2, 5)).toEqual(['killed', '-', '-'])
    expect(rows[0]?.[5]).toMatch(/,first$/)
    expect(rows[1]?.[5]).toMatch(/,second$/)
    expect(rows[3]?.[5]).toMatch(/,third$/)
    expect(rows[4]?.[2]).toBe('failed')
    expect(rows[4]?.[5]).toMatch(/,second$/)
    for (const row of rows.slice(6)) expect(row[5]).toMatch(/,fourth$/)
    const table = stdout.slice(stdout.indexOf('index  server 1'))
    for (const name of ['first', 'second', 'third', 'fourth']) {
      expect(table).toMatch(new RegExp(`^ +\\d+  (\\d+) ${name} +\\1 ${name} +\\1 ${name}$`, 'm'))
    }
    expect(table).toMatch(/^\d+,\d+,fourth\nserver: 127\.0\.0\.1:\d+\nstate: /m)
    expect(status).toBe(0)
    await workplace.expectNothingLeft()
  })

  test('kills one leader after another, until no majority is left', async () => {
    const { status, stdout, stderr } = await workplace.run(['demo'], 'kill leader\n'.repeat(3))
    const kills = [...stdout.matchAll(/^server (\d) killed$/gm)]
    expect(kills).toHaveLength(2)
    for (const { 1: killed, index } of kills) {
      const leaders = stdout.slice(0, index).match(/\d(?= became leader)/g)
      expect(killed).toBe(leaders?.at(-1))
    }
    expect(stderr).toBe('kontiki demo: there is no leader at the moment\n')
    expect(status).toBe(0)
  })

  test('continues with the commands of an earlier demo, except with --fresh', async () => {
    await workplace.run(['demo'], 'one\ntwo\n')
    const list = serverList()
    const again = await workplace.run(['demo'], 'three\nlog\n')
    expect(again.stdout).toContain('continuing with 2 committed commands')
    expect(again.stdout).toMatch(/^committed three at /m)
    expect(again.stdout).not.toMatch(/^committed one at /m)
    expect(again.stdout).toMatch(/^ +\d+ {2}\d+ one +\d+ one +\d+ one$/m)
    expect(serverList()).toBe(list)
    const fresh = await workplace.run(['demo', '--fresh'], 'four\nlog\n')
    expect(fresh.stdout).not.toContain('continuing')
    expect(fresh.stdout).not.toMatch(/^ +\d+ {2}\d+ one /m)
    expect(fresh.stdout).toMatch(/^committed four at /m)
    expect(serverList()).not.toBe(list)
  })

  test('reports unknown input on standard error, and continues', async () => {
    const script = 'two words\nkill\nkill 9\nresume 1\nstart 1\nsend kill\nhelp\nstatus\n'
    const { status, stdout, stderr } = await workplace.run(['demo'], script)
    expect(stderr.split('\n')).toEqual([
      'kontiki demo: a blank at character 4: a command may have only letters, digits, - and _',
      expect.stringMatching(/^kontiki demo: kill needs a server/),
      'kontiki demo: there is no server 9: 1, 2 or 3',
      'kontiki demo: server 1 is not suspended',
      'kontiki demo: server 1 is already running',
      '',
    ])
    expect(stdout).toMatch(/^suspend N /m)
    expect(statusRows(stdout).map((row) => row[5]?.replace(/^\d+,\d+,/, ''))).toEqual([
      ...['kill', 'kill', 'kill'],
    ])
    expect(status).toBe(0)
  })

  test('reports uncommitted commands without a majority, and does not wait', async () => {
    const script = 'one\nkill 1\nkill 2\nlonely\nstatus\n'
    const { status, stdout } = await workplace.run(['demo'], script)
    expect(stdout).toContain('not committed yet: 1 of the commands; 1 of 3 servers are running')
    expect(stdout).not.toContain('committed lonely')
    expect(status).toBe(0)
    await workplace.expectNothingLeft()
  })

  test('serves the page with --page, which shows and changes the servers', async () => {
    const run = workplace.start(['demo', '--page'])
    const [, address = ''] = await run.shows(/^see the servers in a browser: (http:\S+)$/m)
    const token = new URL(address).hash.replace('#cluster=', '')
    const { body } = await fetch(new URL(`/events?token=${token}`, address))
    let text = ''
    for await (const bytes of body ?? []) {
      text += Buffer.from(bytes).toString()
      if (text.includes('"role":"leader"') && text.includes('AppendEntriesResponse')) break
    }
    expect((await fetch(address)).status).toBe(200)
    expect(text).toContain('AppendEntriesResponse')
    const headers = { authorization: `Bearer ${token}` }
    for (const [line, answer] of [
      ['kill 1', ''],
      ['kill 1', 'server 1 is not running; start 1 starts it'],
      ['status', 'status works only at the prompt'],
    ]) {
      const act = { method: 'POST', headers, body: line as string }
      expect(await (await fetch(new URL('/act', address), act)).text()).toBe(answer)
    }
    await run.shows(/^server 1 killed$/m)
    run.child.stdin?.end()
    expect(await run.ended).toMatchObject({ status: 0, stderr: '' })
    await workplace.expectNothingLeft()
  })

  test('does not touch a folder whose servers are running', async () => {
    await workplace.run(['demo'], 'one\n')
    const [first = ''] = serverList().split('\n')
    const socket = createSocket('udp4')
    await new Promise<void>((bound) => {
      socket.bind(Number(first.split(':')[1]), '127.0.0.1', bound)
    })
    const { status, stdout, stderr } = await workplace.run(['demo', '--fresh'])
    socket.close()
    expect(stdout).toBe('')
    expect(stderr).toMatch(
      /^kontiki demo: 127\.0\.0\.1:\d+, server 1 of \.\/kontiki-data\/, is in use; .*\n$/,
    )
    expect(status).toBe(1)
    expect(serverList()).toContain(first)
  })

  test('does not use a changed list of servers', async () => {
    await workplace.run(['demo'], '')
    writeFileSync(join(dataFolder(), 'servers.txt'), '127.0.0.1:2000\n')
    const { status, stderr } = await workplace.run(['demo'])
    expect(stderr).toMatch(/^kontiki demo: \.\/kontiki-data\/servers\.txt does not list 3 servers/)
    expect(stderr.trimEnd().split('\n')).toHaveLength(1)
    expect(status).toBe(1)
  })

  test('shows that a server has ended by itself, and starts it again', async () => {
    const run = workplace.start(['demo'])
    run.child.stdin?.write('alpha\n')
    await run.shows(/^committed alpha at /m)
    const second = serverList().split('\n')[1] as string
    const server = workplace.processes().find(({ command }) => command.includes(second))
    process.kill(server?.pid as number, 'SIGKILL')
    await run.shows(/^server 2 ended by SIGKILL$/m)
    run.child.stdin?.end('status\nstart 2\nbeta\nstatus\n')
    const { status, stdout } = await run.ended
    const rows = statusRows(stdout)
    expect(rows[1]?.slice(2, 5)).toEqual(['ended', '-', '-'])
    for (const row of rows.slice(3)) expect(row[5]).toMatch(/,beta$/)
    expect(rows).toHaveLength(6)
    expect(status).toBe(0)
    await workplace.expectNothingLeft()
  })

  test.each([
    ['SIGINT', 130],
    ['SIGTERM', 143],
    ['SIGKILL', null],
  ] as const)('leaves no process at %s, while its input is open', async (signal, expected) => {
    const run = workplace.start(['demo'])
    run.child.stdin?.write('alpha\n')
    await run.shows(/^committed alpha at /m)
    expect(workplace.processes()).toHaveLength(4)
    run.child.kill(signal)
    const { status, stderr } = await run.ended
    expect(stderr).toBe('')
    expect(status).toBe(expected)
    expect(existsSync(join(dataFolder(), 'servers.txt'))).toBe(true)
    await workplace.expectNothingLeft()
  })
})
