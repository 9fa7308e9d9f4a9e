/** Adding, removing and replacing the members of a simulated cluster. */
import { defineMachine } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

function counterOf(version: number) {
  return defineMachine({
    version,
    state: () => ({ total: 0 }),
    commands: { add: (state, amount: number) => (state.total += amount) },
  })
}

const machine = counterOf(1)

function closing<Cluster extends { close(): Promise<void> }>(cluster: Cluster): Cluster {
  onTestFinished(() => cluster.close())
  return cluster
}

test('members are added, removed and replaced, until none of the first is left', async () => {
  const cluster = closing(openCluster(3, { machine }))
  await cluster.commands.add(1)
  expect(await cluster.addServer()).toBe('s4')
  await cluster.removeServer('s1')
  cluster.crash('s2')
  const replaced = await Promise.all([cluster.replaceServer('s2'), cluster.replaceServer('s3')])
  expect(replaced).toEqual(['s5', 's6'])
  cluster.restart('s1')
  cluster.restart('s5')
  expect(await cluster.commands.add(1)).toBe(2)
  await cluster.settle()
  expect(cluster.status('s1')).toBeNull()
  expect(cluster.serverIds).toEqual(['s4', 's5', 's6'])
  expect(cluster.status('s6')?.voters.toSorted()).toEqual(cluster.serverIds)
})

test('an impossible change is refused, and the next one works', async () => {
  const cluster = closing(openCluster(1, { machine }))
  await expect(cluster.removeServer('s1')).rejects.toMatchObject({ code: 'REFUSED' })
  await expect(cluster.removeServer('s9')).rejects.toMatchObject({ code: 'INVALID_OPTION' })
  expect(await cluster.replaceServer('s1')).toBe('s2')
  await cluster.removeServer('s1')
  await expect(cluster.replaceServer('s1')).rejects.toThrow('s1 is removed')
  expect(await cluster.commands.add(1)).toBe(1)
  await expect(closing(openCluster(9, { machine })).addServer()).rejects.toThrow('1 to 9 members')
  await cluster.close()
  await expect(cluster.addServer()).rejects.toMatchObject({ code: 'CLOSED' })
})

test('a new server obeys a partition, and settle completes a change that timed out', async () => {
  const cluster = closing(openCluster(3, { machine, timeoutMs: 3000 }))
  cluster.partition(['s1', 's2', 's3'])
  await expect(cluster.addServer()).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' })
  expect(cluster.status('s4')?.lastApplied).toBe(0)
  await cluster.settle()
  expect(cluster.status('s4')?.voters).toEqual(['s1', 's2', 's3', 's4'])
})

test('a deploy can replace the members instead of restarting them', async () => {
  const [next, old] = [counterOf(2), ['s1', 's2', 's3']]
  const machineOn = (id: string) => (old.includes(id) ? machine : next)
  const cluster = closing(openCluster(3, { machine: next, machineOn, faults: true }))
  for (const id of old) {
    await cluster.commands.add(1)
    await cluster.replaceServer(id)
  }
  await cluster.settle()
  expect(cluster.status('s4')?.features?.active?.version).toBe(2)
  expect(await cluster.commands.add(1)).toBe(4)
})

test('a seed repeats its random changes', async () => {
  const traceOfRun = async (): Promise<string[]> => {
    const lines: string[] = []
    const trace = (line: string): void => void lines.push(line)
    const cluster = closing(openCluster(3, { machine, faults: true, memberChanges: true, trace }))
    await cluster.run(10_000)
    await cluster.settle()
    return lines
  }
  const lines = await traceOfRun()
  expect(lines.filter((line) => line.includes('the members are')).length).toBeGreaterThan(1)
  expect(await traceOfRun()).toEqual(lines)
})

test('a client of the store keeps its lock while all members are replaced', async () => {
  const cluster = closing(openCluster(3, { store: true }))
  const ada = cluster.connect('ada')
  await ada.put('key', 1)
  await ada.lock('job', async ({ signal }) => {
    for (const id of cluster.serverIds) await cluster.replaceServer(id)
    await cluster.run(30_000)
    expect(signal.aborted).toBe(false)
  })
  expect(await cluster.connect('bob').get('key')).toMatchObject({ value: 1 })
  await cluster.settle()
})

test('a new member of a database gets its rows', async () => {
  const migrations = ['CREATE TABLE seats (name TEXT)']
  const cluster = closing(openCluster(1, { database: { migrations } }))
  await cluster.db.run('INSERT INTO seats VALUES (?)', ['12A'])
  await cluster.replaceServer('s1')
  expect(await cluster.db.all('SELECT name FROM seats')).toEqual([{ name: '12A' }])
  await cluster.settle()
})
