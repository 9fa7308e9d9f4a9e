/**
 * Executes the transcript in runbook.md, beside this file: its commands run one after the other
 * with real server processes, and their output must match the output in the document.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, describe, expect, test } from 'vitest'
import { type Ended, Program, Workplace } from '../../../../test/harness/running.ts'
import { preloaded } from '../../../../test/harness/small-disk.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { isInstalled } from '../etcd/real-etcd.ts'

/** These commands may show a new state a moment later. */
const retried = /^(status|explain|member list)\b/
const joinToken = /\b[0-9a-f]{32}\b/
const confirmation = /(?<=--confirm )\S+/

/** `kontiki kv` labels its output differently in a pipe, and the runbook shows a terminal. */
const asTerminal = { NODE_OPTIONS: '--import=data:text/javascript,process.stdout.isTTY=true' }

interface Step {
  readonly line: string
  readonly output: readonly string[]
}

const text = readFileSync(new URL('runbook.md', import.meta.url), 'utf8')
const sections = text.split(/^## /m).slice(1)

function stepsOf(section: string): Step[] {
  const steps: { line: string; output: string[] }[] = []
  for (const [, block] of section.matchAll(/^```console\n(.*?)^```$/gms)) {
    for (const line of (block as string).trimEnd().split('\n')) {
      if (/^[$#] /.test(line)) steps.push({ line, output: [] })
      else steps.at(-1)?.output.push(line)
    }
  }
  return steps
}

/** The machines of the runbook, all on this machine. */
class Site {
  readonly #workplace = new Workplace()
  readonly #servers = new Map<string, Program>()
  readonly #ports: readonly number[]
  #environment: NodeJS.ProcessEnv = { NO_COLOR: '1' }
  /** The output of the last command. */
  #printed = ''

  constructor(ports: readonly number[]) {
    this.#ports = ports
  }

  async perform({ line, output }: Step): Promise<void> {
    const [kind, ...words] = this.#here(line).split(/\s+/)
    if (kind === '#') await this.#happen(words)
    else if (words[0] === 'export') this.#export(words[1] as string)
    else if (words[0] === 'etcdctl') await this.#etcdctl(words, output)
    else if (words.at(-1) === '&') await this.#start(words.slice(1, -1))
    else await this.#run(words, output)
  }

  remove(): void {
    this.#workplace.remove()
  }

  #here(line: string): string {
    const here = line.replace(/10\.0\.0\.(\d):(5001|2379)/g, (_, host, port) => {
      return `127.0.0.1:${this.#ports[port === '2379' ? 0 : Number(host)]}`
    })
    return here
      .replace(joinToken, this.#printed.split('\n', 1)[0] as string)
      .replace(confirmation, confirmation.exec(this.#printed)?.[0] ?? '')
  }

  #export(setting: string): void {
    const equals = setting.indexOf('=')
    const name = setting.slice(0, equals)
    this.#environment = { ...this.#environment, [name]: setting.slice(equals + 1) }
  }

  async #happen(words: readonly string[]): Promise<void> {
    const what = words.join(' ')
    const stopped = /^(\w) (is stopped|has died)$/.exec(what)
    const damaged = /^the log of (\w) is damaged$/.exec(what)
    const lost = /^the directory of (\w) is lost$/.exec(what)
    if (stopped !== null) {
      const server = this.#servers.get(stopped[1] as string) as Program
      server.child.kill(stopped[2] === 'has died' ? 'SIGKILL' : 'SIGTERM')
      const { status } = await server.ended
      expect(status, server.lastErrorLine).toBe(stopped[2] === 'has died' ? null : 0)
    } else if (lost !== null) {
      rmSync(join(this.#workplace.folder, `data-${lost[1]}`), { recursive: true })
    } else if (damaged !== null) {
      this.#damage(join(this.#workplace.folder, `data-${damaged[1]}`))
    } else if (words.includes('disk')) {
      await this.#disk(what)
    } else expect(['on each of the three', 'from anywhere']).toContain(what)
  }

  /** The log creates its files ahead: a whole one is filled before the full disk is noticed. */
  async #disk(what: string): Promise<void> {
    const [, id, isFull] = /^.*the disk of (\w)( fills up)?/.exec(what) ?? []
    const mark = join(this.#workplace.folder, `data-${id}.full`)
    if (isFull === undefined) {
      rmSync(mark)
      return
    }
    writeFileSync(mark, '')
    for (let i = 0; i < 18; i++) {
      const put = ['kv', 'put', 'large', '-']
      const ended = await this.#workplace.run(put, 'x'.repeat(500_000), this.#environment)
      expect(ended, ended.stderr).toMatchObject({ status: 0, stderr: '' })
    }
  }

  /** Flips one bit of the first frame. */
  #damage(directory: string): void {
    const [name = ''] = readdirSync(directory)
      .filter((one) => one.endsWith('.log'))
      .sort()
    const bytes = readFileSync(join(directory, name))
    bytes[560] = (bytes[560] as number) ^ 4
    writeFileSync(join(directory, name), bytes)
  }

  /** This step is left out if etcdctl is not installed. */
  async #etcdctl(words: readonly string[], output: readonly string[]): Promise<void> {
    if (!isInstalled('etcdctl')) return
    const patient = ['--dial-timeout=60s', '--command-timeout=60s']
    const ended = await new Program([...words, ...patient], { cwd: this.#workplace.folder }).ended
    for (const line of output) expect(whole(ended)).toMatch(asPattern(line))
  }

  async #start(args: readonly string[]): Promise<void> {
    const run = this.#workplace.start(args, { ...this.#environment, ...preloaded })
    this.#servers.set(args[args.indexOf('--id') + 1] as string, run)
    await run.listens()
  }

  async #run(words: readonly string[], output: readonly string[]): Promise<void> {
    const comment = words.indexOf('#')
    const args = words.slice(1, comment < 0 ? undefined : comment)
    const status = comment < 0 ? 0 : Number(words.at(-1))
    const isDone = (ended: Ended): boolean =>
      ended.status === status && output.every((line) => asPattern(line).test(whole(ended)))
    const deadline = performance.now() + 30_000
    const environment = { ...this.#environment, ...(args[0] === 'kv' && asTerminal) }
    let ended = await this.#workplace.run(args, '', environment)
    // The election may end a moment after servers start and stop.
    while (retried.test(args.join(' ')) && !isDone(ended) && performance.now() < deadline) {
      await sleep(50)
      ended = await this.#workplace.run(args, '', environment)
    }
    this.#printed = whole(ended)
    for (const line of output) expect(whole(ended)).toMatch(asPattern(line))
    expect([args.join(' '), ended.status, whole(ended)]).toEqual([
      args.join(' '),
      status,
      whole(ended),
    ])
  }
}

function whole({ stdout, stderr }: Ended): string {
  return stdout + stderr
}

/** Tokens, the leader, numbers and spaces may differ. */
function asPattern(line: string): RegExp {
  const pattern = line
    .replace(/[.*+?^${}()|[\]\\]/g, '\\$&')
    .replace(joinToken, '[\\da-f]+$$')
    .replace(confirmation, '\\S+')
    .replace(/\b\w(?= leads in)|(?<=only )\w, \w/, '\\w(, \\w)?')
    .replace(/(follower|leader)( +\d+ +)\w/, '(follower|leader)$2\\w')
    .replace(/voter(, leads)? /, 'voter(, leads)? ')
    .replace(/ +(just now|\d+s)$/, '')
    .replace(/\d+/g, '\\d+')
    .replace(/ +/g, ' +')
  return new RegExp(`^${pattern}`, 'm')
}

describe('the runbook', async () => {
  const site = new Site(await freePorts(6))
  afterAll(() => site.remove())

  test('has commands in every section', () => {
    for (const section of sections) expect(stepsOf(section).length).toBeGreaterThan(0)
    expect(sections.length).toBeGreaterThanOrEqual(6)
  })

  // Each section continues where the one before has ended.
  for (const section of sections) {
    test(section.split('\n', 1)[0] as string, { timeout: 600_000 }, async () => {
      for (const step of stepsOf(section)) await site.perform(step)
    })
  }
})
