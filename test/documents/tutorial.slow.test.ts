/**
 * Follows docs/tutorial.md in a real shell: saves its program, types each command, and waits for
 * the output that the page shows. Kontiki is installed from its tarball, and the ports are changed
 * to free ones. The programs of the terminals A, B and C run in the background of that one shell.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { installPackage } from '../harness/packed-project.ts'
import { Program, Workplace } from '../harness/running.ts'
import { freePorts } from '../harness/waiting.ts'
import { readText } from '../tidy/tree.ts'
import { blocksOf, linkedProject } from './pages.ts'

/** A line of output may have another count of visits, or another process id. */
function patternOf(line: string): RegExp {
  // In the status, names, roles and counts vary.
  const address = /127\.0\.0\.1:\d+/.exec(line)?.[0]
  if (address !== undefined) return new RegExp(`^\\S+ +${address} +(leader|follower) `, 'm')
  const text = line.replace(/(?<=^visit )\d+|(?<=, process )\d+|^\d+$/g, '(\\d+)')
  return new RegExp(`^${text.replace(/ +/g, ' +')}$`, 'm')
}

let kontiki: string

beforeAll(async () => {
  const workplace = new Workplace()
  kontiki = await installPackage(workplace.folder)
  return () => workplace.remove()
}, 600_000)

class Reader {
  readonly #folder = linkedProject({ kontiki, '.bin/kontiki': join(kontiki, 'bin/kontiki.js') })
  readonly shell = new Program(['bash'], {
    cwd: this.#folder,
    env: { NO_COLOR: '1', no_proxy: '*', npm_config_offline: 'true' },
    hasGroup: true,
  })
  /** Programs that have started, but whose `ready` line has not been awaited yet. */
  readonly #starting: (() => Promise<void>)[] = []
  /** By the id on the page: the real id, and that of its parent under `--watch`. */
  readonly #processes = new Map<string, string>()

  /** Saves the whole program, or replaces its call of `openStore`. */
  save(code: string): void {
    const path = join(this.#folder, 'app.mjs')
    const isWhole = code.startsWith('import ')
    const text = isWhole ? code : readFileSync(path, 'utf8').replace(/^.*openStore\(.*\n/m, code)
    writeFileSync(path, text)
  }

  /** Types in one of the terminals of the instances, or in the fourth if `terminal` is empty. */
  async follow(terminal: string, command: string, output: readonly string[]): Promise<void> {
    if (terminal !== '' && command !== '^C') return this.#start(terminal, command, output[0] ?? '')
    for (const becomeReady of this.#starting.splice(0)) await becomeReady()
    if (command === '^C') return this.#type(`kill -INT $${terminal}; wait $${terminal}`, output)
    const real = command.replace(/(?<=^kill -9 )\d+/, (id) => this.#processes.get(id) ?? '')
    return this.#type(real, output)
  }

  async #start(terminal: string, command: string, readyLine: string): Promise<void> {
    const start = this.shell.stdout.length
    await this.#type(`${command} </dev/null &> >(cat) & ${terminal}=$!`, [])
    this.#starting.push(async () => {
      const [, id] = await this.#lineAfter(start, readyLine)
      this.#processes.set(readyLine.split(' ').at(-1) ?? '', `$${terminal} ${id}`)
    })
  }

  async #type(command: string, output: readonly string[]): Promise<void> {
    const start = this.shell.stdout.length
    const printed = () => this.shell.stdout.slice(start)
    this.shell.type(command, 'echo "status $?"')
    const status = await this.shell.find(`the end of ${command}`, () => {
      return /^status (\d+)$/m.exec(printed())?.[1]
    })
    expect(status, `${command}\n${this.shell.stderr}`).toBe('0')
    // On a busy machine, an election can outlast a request. A reader would try again.
    if (/^TIMEOUT$/m.test(printed()) && output[0] !== 'TIMEOUT') return this.#type(command, output)
    for (const line of output) await this.#lineAfter(start, line)
  }

  #lineAfter(start: number, line: string): Promise<RegExpExecArray> {
    return this.shell.find(line, () => patternOf(line).exec(this.shell.stdout.slice(start)))
  }
}

const tutorial = readText('docs/tutorial.md')

test.each([
  ['as it is printed', tutorial],
  ['under node --watch', tutorial.replaceAll('node app.mjs', 'node --watch app.mjs')],
])('the tutorial works %s', async (_, text) => {
  const ports = await freePorts(6)
  const printedPorts = ['3001', '3002', '3003', '7101', '7102', '7103']
  const page = text.replace(/\b(300|710)[123]\b/g, (port) => {
    return String(ports[printedPorts.indexOf(port)])
  })
  const reader = new Reader()
  onTestFinished(async () => void (await reader.shell.kill()))
  for (const { language, code } of blocksOf(page)) {
    if (language === 'js') reader.save(code)
    if (language !== 'console') continue
    for (const step of code.split(/^(?=[ABC]?\$ )/m)) {
      const [typed = '', ...output] = step.trimEnd().split('\n')
      const [terminal = '', command = ''] = typed.split('$ ')
      await reader.follow(terminal, command, output)
    }
  }
  await reader.shell.shows(/^report: \d+ visits$/m)

  // A request that has timed out may count too, so the numbers can have gaps.
  const visitsIn = (text: string) => text.match(/(?<=^visit )\d+$/gm)?.map(Number) ?? []
  const visits = visitsIn(reader.shell.stdout)
  const timeouts = reader.shell.stdout.match(/^TIMEOUT$/gm)?.length ?? 0
  expect(visits).toHaveLength(visitsIn(page).length)
  expect(visits).toEqual([...new Set(visits)].sort((a, b) => a - b))
  expect(visits.at(-1)).toBeLessThanOrEqual(visits.length + timeouts)
  expect(reader.shell.stdout).toMatch(/ leads in term \d+, with 3 of 3 voters$/m)
})
