/** Benchmark of the console on a large store: its first page of keys, and its effect on puts. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectStore, type Store, textCodec } from 'kontiki'
import type { Row } from '../load/benchmark.js'
import { Group } from '../load/group.mjs'

const keys = Number(process.env.KONTIKI_BENCH_KEYS ?? 1_000_000)

export const about = `the console of a leader with ${keys} keys: its first page, and puts beside it`

export const roundsMax = 1

const browserFolder = new URL('../../packages/page/test/browser/', import.meta.url)
const inFlight = 256
const turnMs = 3000

/** Whether the console is open in each turn. A steady drift affects both kinds alike. */
const turns = [...'.oo..oo..oo..oo.'].map((turn) => turn === 'o')

export async function run(): Promise<Row[]> {
  const group = await Group.start('dist/console-server.js', { keys })
  return group.stopAfter(async () => {
    await group.askAll('fill')
    const leader = await group.find('leads')
    const url = await group.ask<string>(leader, 'serve')
    const firstPageMs = await timesOfFirstPage(url)
    const servers = await group.ask<string>(leader, 'address')
    const store = connectStore({ servers, values: textCodec, timeoutMs: 60_000 })
    const { open, closed } = await compare(store, url).finally(() => store.close())
    const row = (what: string, unit: string, value: number): Row => {
      return { what: `console: ${what}`, unit, value }
    }
    return [
      row('first page of keys in a browser, slowest of 5', 'ms', Math.max(...firstPageMs)),
      row('puts, closed', 'per second', mean(closed)),
      row('puts, open', 'per second', mean(open)),
      row('puts, open / closed', '%', (100 * mean(open)) / mean(closed)),
      row('noise: standard deviation of closed turns', '%', 100 * relativeDeviation(closed)),
    ]
  })
}

/** From the request for the address until the keys are visible, each time without a cache. */
async function timesOfFirstPage(url: string): Promise<number[]> {
  const modules = new URL('node_modules/', browserFolder)
  if (!existsSync(modules)) execFileSync('npm', ['ci'], { cwd: browserFolder })
  const { default: binary } = await import(`${modules}@sparticuz/chromium/build/esm/index.js`)
  const { chromium } = await import(`${modules}playwright-core/index.mjs`)
  const args = ['--disable-background-networking', '--disable-component-update']
  const browser = await chromium.launch({ executablePath: await binary.executablePath(), args })
  try {
    const times: number[] = []
    while (times.length < 6) {
      const page = await browser.newPage()
      const began = performance.now()
      await page.goto(`${url}&view=keys&prefix=${encodeURIComponent(btoa('k/'))}`)
      await page.waitForSelector('.rows >> text=0000049', { timeout: 120_000 })
      times.push(performance.now() - began)
      await page.close()
    }
    // In a clone, the first request can wait for the build of the page.
    return times.slice(1)
  } finally {
    await browser.close()
  }
}

async function compare(store: Store<string>, url: string) {
  const rates = { open: [] as number[], closed: [] as number[] }
  await putsPerSecond(store, performance.now() + 2 * turnMs)
  for (const isOpen of turns) {
    const end = performance.now() + turnMs
    const [rate] = await Promise.all([putsPerSecond(store, end), isOpen && watch(url, end)])
    rates[isOpen ? 'open' : 'closed'].push(rate)
  }
  return rates
}

async function putsPerSecond(store: Store<string>, end: number): Promise<number> {
  const began = performance.now()
  const value = 'w'.repeat(100)
  let puts = 0
  const repeat = async (): Promise<void> => {
    while (performance.now() < end) await store.put(`k/000000${puts++ % 10}`, value)
  }
  await Promise.all(Array.from({ length: inFlight }, repeat))
  return (puts * 1000) / (performance.now() - began)
}

/**
 * Makes the requests of a page that shows the changing keys, and the history of one. An operator's
 * browser does not share the processors of the servers, so none runs here.
 */
async function watch(url: string, end: number): Promise<void> {
  const call = async (name: string, request: object): Promise<{ number: number }> => {
    const settings = { method: 'POST', body: JSON.stringify(request) }
    const response = await fetch(url.replace('#cluster', `console/${name}?token`), settings)
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as { number: number }
  }
  const follow = async (): Promise<void> => {
    for (let after = 0; performance.now() < end; ) after = (await call('health', { after })).number
  }
  const read = async (name: string, request: object): Promise<void> => {
    while (performance.now() < end) await Promise.all([call(name, request), sleep(1000)])
  }
  await Promise.all([
    follow(),
    read('keys', { prefix: btoa('k/'), from: '' }),
    read('key', { key: btoa('k/0000000'), revision: 0 }),
  ])
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value) / values.length
}

function relativeDeviation(values: readonly number[]): number {
  const middle = mean(values)
  return Math.sqrt(mean(values.map((value) => (value - middle) ** 2))) / middle
}
