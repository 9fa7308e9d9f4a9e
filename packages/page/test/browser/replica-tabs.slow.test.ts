/** `kontiki/replica` in Chromium: the example with three tabs, bundled from the built package. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { build } from 'rolldown'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { readText, root } from '../../../../test/tidy/tree.ts'
import { type Page, startBrowser } from './browser.ts'

const entry = join(root, 'packages/kontiki/dist/replica.js')
const example = 'examples/replica/tabs'

/** Returns a minified bundle for browsers. It must have no import left, as of a module of Node. */
async function bundled(input: string): Promise<string> {
  const { output } = await build({
    input,
    platform: 'browser',
    resolve: { alias: { 'kontiki/replica': entry } },
    tsconfig: false,
    write: false,
    output: { minify: true },
  })
  expect(output).toHaveLength(1)
  expect(output[0].imports).toEqual([])
  return output[0].code
}

test('the bundle needs nothing from Node, and has less than 135 kB when gzipped', async () => {
  expect(gzipSync(await bundled(entry)).length).toBeLessThan(135_000)
})

/** Serves the example. Returns a function that opens it in another tab of one browser profile. */
async function serveExample(): Promise<() => Promise<Page>> {
  const scripts: Record<string, string> = {
    '/dist/main.js': await bundled(join(root, example, 'main.ts')),
    '/storage.js': await bundled(join(root, example, 'indexeddb-storage.ts')),
    '/replica.js': await bundled(entry),
  }
  const server = createServer(({ url = '' }, response) => {
    response.setHeader('content-type', url in scripts ? 'text/javascript' : 'text/html')
    response.end(scripts[url] ?? readText(`${example}/index.html`))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const browser = await startBrowser()
  const errors: Error[] = []
  onTestFinished(async () => {
    await browser.close()
    server.close()
    expect(errors).toEqual([])
  })
  const profile = await browser.newContext({ viewport: { width: 640, height: 480 } })
  return async () => {
    const page = await profile.newPage()
    page.on('pageerror', (error) => errors.push(error))
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`)
    await page.waitForSelector('#member:not(:empty)')
    return page
  }
}

test("the leader's tab is closed and opened again, and all tabs end with one state", async () => {
  const openTab = await serveExample()
  const tabs = [await openTab(), await openTab(), await openTab()]
  const texts = (selector: string) => Promise.all(tabs.map((tab) => tab.textContent(selector)))
  const addOnEach = async (total: number): Promise<void> => {
    await waitFor('a tab leads', async () => (await texts('#role')).includes('leader'))
    for (const tab of tabs) await tab.click('button')
    await waitFor(`all show ${total}`, async () => {
      return (await texts('#value')).every((value) => value === String(total))
    })
  }
  await addOnEach(3)
  const [leader] = tabs.splice((await texts('#role')).indexOf('leader'), 1)
  await leader?.close()
  await addOnEach(5)
  tabs.push(await openTab())
  await addOnEach(8)
  expect((await texts('#member')).sort()).toEqual(['a', 'b', 'c'])
  expect(await texts('#note')).toEqual(['', '', ''])

  const checked = await tabs[0]?.evaluate(`(async () => {
    const { checkStorage } = await import('/replica.js')
    const { indexedDbStorage } = await import('/storage.js')
    await checkStorage(indexedDbStorage)
    return 'accepted'
  })()`)
  expect(checked).toBe('accepted')
})
