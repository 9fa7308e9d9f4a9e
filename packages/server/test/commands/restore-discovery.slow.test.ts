/** After `kontiki restore` or `kontiki recover`, instances start with their usual `discover`. */
import { expect, onTestFinished, test } from 'vitest'
import { Instances } from '../../../../test/harness/instances.ts'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'

async function lostCluster(others = '') {
  const place = new Workplace()
  onTestFinished(() => place.remove())
  const instances = new Instances()
  const run = async (...line: string[]) => {
    const { status, stdout, stderr } = await place.run(line)
    expect(status, stderr).toBe(0)
    return stdout
  }
  const old = await instances.open('old', { size: 1 + others.length })
  await instances.ready(others)
  await old.put('color', 'green')
  await run('backup', 'copy', '--data-dir', instances.path('old'))
  await instances.close(...instances.running)
  const restore = (name: string) => run('restore', 'copy', '--data-dir', instances.path(name))
  const expectOneCluster = async () => {
    for (const [at, store] of [...instances.running].entries()) {
      await store.ready()
      expect(await store.get('color')).toMatchObject({ value: 'green' })
      expect(await store.increment('count')).toBe(at + 1)
    }
  }
  return { instances, run, restore, expectOneCluster }
}

test.for(['c', 'ab', 'abc'])('three instances start with %s restored', async (restored) => {
  const { instances, restore, expectOneCluster } = await lostCluster()
  for (const name of restored) await restore(name)
  instances.listed = []
  for (const name of 'abc')
    await instances.open(name, { secret: '5b0e7d91c3a8f4265d17e9b08c4fa362' })
  instances.listed = null
  await expectOneCluster()
  const decisions = [...instances.running].flatMap(({ server }) => {
    return server.status().cluster?.decisions ?? []
  })
  expect(decisions.filter(({ text }) => text.startsWith('bootstraps cluster'))).toHaveLength(1)
})

test('restored instances join one after the other, but not with another backup', async () => {
  const { instances, run, restore, expectOneCluster } = await lostCluster()
  await restore('b')
  await restore('a')
  await (await instances.open('a')).put('later', 1)
  await restore('c')
  await run('backup', 'copy', '--data-dir', instances.path('a'))
  await restore('late')
  const late = await instances.open('late')
  await instances.hears(/was restored from a backup, but a cluster exists/)
  expect(late.health().ok).toBe(false)
  await instances.close(late)
  for (const store of await instances.ready('bc')) {
    expect(await store.get('later', { consistency: 'stale' })).toMatchObject({ value: 1 })
  }
  await expectOneCluster()
})

test('a recovered directory starts beside empty ones', async () => {
  const { instances, run, expectOneCluster } = await lostCluster('xy')
  const [, confirmation = ''] =
    /--confirm (\S+@\S+)/.exec(await run('recover', instances.path('old'))) ?? []
  const [port] = await freePorts(1)
  const target = ['--into', instances.path('c'), '--address', `127.0.0.1:${port}`]
  await run('recover', instances.path('old'), ...target, '--confirm', confirmation)
  await instances.ready('abc')
  await expectOneCluster()
})
