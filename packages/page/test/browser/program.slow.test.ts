/** The console of a program, in a real browser: its tasks, its locks and its database. */
import { hostname } from 'node:os'
import { type ConsoleAuditEvent, serveConsole } from '@kontiki/server/internal/page/embedded.js'
import { defineDatabase } from '@kontiki/sqlite'
import { openStore } from 'kontiki'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../scripts/sqlite/driver.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { type Browser, startBrowser } from './browser.ts'

let browser: Browser

beforeAll(async () => {
  await provideDriver()
  browser = await startBrowser()
}, 900_000)

afterAll(() => browser?.close())

/** Opens a store without a port, as on a laptop, and one view of its console on a phone. */
async function open(view: string) {
  const db = defineDatabase({ migrations: ['CREATE TABLE "odd ""notes""" (text TEXT)'] })
  const store = await openStore({ storage: 'memory', timeoutMs: 60_000, machines: { db } })
  onTestFinished(() => store.close())
  const audited: ConsoleAuditEvent[] = []
  const url = await serveConsole(store, { onAudit: (event) => audited.push(event) })
  const page = await browser.newPage({ viewport: { width: 390, height: 844 } })
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  onTestFinished(async () => {
    const width = await page.evaluate('document.documentElement.scrollWidth')
    await page.close()
    expect([errors, width]).toEqual([[], 390])
  })
  await store.machines.db.ready()
  await page.goto(`${url}&view=${view}`)
  // The server may first build its page, at the lowest priority.
  await page.waitForSelector('.health.good', { timeout: 150_000 })
  return { store, page, audited }
}

const markup = '<img src=x onerror="document.title=1">'

test('a failing task is named with its error and its instance, until a run succeeds', async () => {
  const { store, page, audited } = await open('tasks')
  let isBroken = true
  const task = () => (isBroken ? Promise.reject(new TypeError(markup)) : '12 invoices')
  void store.every('billing', '0 0 1 1 *', task, { timeZone: 'Asia/Tokyo', onError: () => {} })
  await page.waitForSelector('tr:has-text("0 0 1 1 *"):has-text("Asia/Tokyo"):has-text("none yet")')
  const runNow = async (result: string): Promise<void> => {
    await page.click('text=Run now…')
    await page.click('dialog .main')
    await page.waitForSelector(`.state:text-is("${result}")`)
  }
  await runNow('failed')
  await runNow('failed 2 times in a row')
  await page.waitForSelector('.health.warning h2 >> text=The task "billing" is failing')
  expect(await page.textContent('.result > .text')).toBe(`TypeError: ${markup}`)
  const instance = await page.textContent('[data-title=Instance]')
  expect(instance).toContain(`${hostname()}process ${process.pid}`)
  isBroken = false
  await runNow('succeeded')
  await page.waitForSelector('.health.good')
  expect(await page.textContent('.result > .text')).toBe('12 invoices')
  await waitFor('all runs are audited', () => audited.length === 3)
  expect(audited[0]).toMatchObject({ action: 'run', task: 'billing', outcome: 'ok' })
})

test('the holder of a lock is named by its host and its process', async () => {
  const { store, page } = await open('locks')
  const held = store.lock('invoices', ({ signal }) => {
    return new Promise((ended) => signal.addEventListener('abort', ended))
  })
  const ended = Promise.allSettled([held])
  const holder = await page.textContent('tr:has-text("invoices") [data-title=Holder]')
  expect(holder).toContain(`${hostname()}process ${process.pid}`)
  expect(await page.textContent('[data-title=Kind]')).toBe('lock')
  await page.click('td >> text=Release…')
  expect(await page.textContent('dialog')).toContain(
    `process ${process.pid} on ${hostname()} loses`,
  )
  await page.click('dialog .main')
  await ended
})

test('a database is listed, and its prompt reads but does not write', async () => {
  const { store, page } = await open('machines')
  await store.machines.db.run('INSERT INTO "odd ""notes""" VALUES (?)', [markup.repeat(5)])
  await page.waitForSelector('tr:has-text("SQLite database"):has-text("1 migration")')
  await page.click('.sql header button')
  expect(await page.textContent('.result-rows td')).toBe(markup.repeat(5))
  await page.fill('textarea', 'DELETE FROM "odd ""notes"""')
  await page.keyboard.press('Control+Enter')
  await page.waitForSelector('[role=alert] >> text=The console runs only queries')
  await page.click('.sql header button')
  await page.waitForSelector('.sql >> text=1 row')
})

test('the holder of the write lock is shown with its waiting calls', async () => {
  const { store, page } = await open('machines')
  const tx = await store.machines.db.begin({ exclusive: markup })
  const waiting = store.machines.db.transaction(() => {})
  await page.waitForSelector('.findings >> text=has held the write lock of db')
  const cell = await page.textContent('[data-title="Write lock"]:has-text("1 call waits")')
  expect(cell).toContain(`${store.server.id}, for `)
  expect(cell).toContain(markup)
  await Promise.all([tx.rollback(), waiting])
})

test('the plots have axes, and a member without a port says so', async () => {
  const { page } = await open('overview')
  await page.waitForSelector('.plot:has-text("Size") strong:has-text("B")')
  expect(await page.textContent('.plot:has-text("Size") .y-axis')).toMatch(/^\d+ B\d+ B0$/)
  expect(await page.textContent('.x-axis')).toBe('1 min agonow')
  expect(await page.textContent('[data-title=Address]')).toBe('no port')
  expect(await page.textContent('body')).not.toMatch(/Backup|Animation/)
})
