/** `kontiki serve --config` as a process: the checks that follow the reading of the file. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../store.ts'

const serve = ['serve', '--config', 'k.yaml']

async function storeWith(lines: string): Promise<Store> {
  const store = await Store.make(['a'])
  onTestFinished(() => store.remove())
  const text = `id: a\ndata-dir: data\nservers: ${store.list}\n${lines}`
  writeFileSync(join(store.workplace.folder, 'k.yaml'), text)
  return store
}

test('--join overrides bootstrap in the file', async () => {
  const { workplace } = await storeWith('bootstrap: true')
  const server = workplace.start([...serve, '--join'], { KONTIKI_SERVERS: undefined })
  await server.listens()
  expect(server.stderr).toContain('waiting to be added')
})

test.each([
  ['heartbeat: 5s', '--heartbeat must be below'],
  ['join-token: zz', 'join-token must be'],
  ['cluster-id: my own', 'cluster-id must'],
])('%j is reported with its line', async (line, problem) => {
  const store = await storeWith(`${line}\njoin: true`)
  const { status, stderr } = await store.run(serve)
  expect(stderr).toContain(`k.yaml:4: ${problem}`)
  expect(status).toBe(1)
})
