/** Snapshots on request, backups, and the recovery from a lost majority. */
import { expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { decodeState } from '../../src/api/open-replica/formats.ts'
import { storageMethods } from '../../src/api/open-replica/settings.ts'
import { decodeRecords } from '../../src/consensus/replica/index.ts'
import { memoryStorage, type ReplicaStorage, recoverReplica } from '../../src/replica.ts'
import { Cluster, failureOf, List } from './cluster.ts'

class Loud extends List {
  override apply = (item: string) => super.apply(item.toUpperCase())
}

const items = [...'wxyz'].map((letter) => letter.repeat(150_000))

/** Returns a cluster whose closed member a has several parts of a snapshot, and several records. */
async function withSurvivor(hasSnapshot = true) {
  const cluster = new Cluster()
  const [a, b, c] = await cluster.start()
  for (const [at, item] of items.entries()) {
    await b.propose(item)
    if (at === 1 && hasSnapshot) await a.takeSnapshot()
  }
  await a.addServer('x', { votes: false })
  await a.query(null)
  await a.close()
  return { cluster, b, c, from: cluster.storages.get('a') as ReplicaStorage }
}

test.each([true, false])(
  'a recovered member grows a separate cluster; snapshot: %s',
  async (has) => {
    const { cluster, b, from } = await withSurvivor(has)
    const storage = memoryStorage()
    await recoverReplica({ from, to: storage })
    const a = await cluster.open('a', { join: true, storage })
    await b.propose('in the old cluster')
    const d = await cluster.open('d', { join: true })
    expect((await a.addServer('d')).members.map(({ id }) => id)).toEqual(['a', 'd'])
    await d.propose('new')
    expect(await d.query(null)).toEqual([...items, 'new'])
    expect(cluster.hasWarned(/REPLAY_CHANGED|DIVERGED/)).toBe(false)
  },
)

test('an interrupted recovery has all data or refuses to start, and can be repeated', async () => {
  const { from } = await withSurvivor()
  const outcomes: string[] = []
  const read = async (storage: ReplicaStorage): Promise<string> => {
    const member = await new Cluster().open('d', { voters: ['d'], storage })
    expect((await member.query(null)).join() === items.join()).toBe(true)
    await member.close()
    return 'complete'
  }
  while (outcomes.at(-1) !== 'complete') {
    let [callsLeft, hasWritten] = [outcomes.length + 1, false]
    const interrupted = (storage: ReplicaStorage) => {
      const methods = storageMethods.map((name) => {
        const method = async (...given: unknown[]) => {
          const result = await Reflect.get(storage, name)(...given)
          hasWritten ||= name !== 'get' && name !== 'readLog'
          if (--callsLeft <= 0) throw new Error('interrupted')
          return result
        }
        return [name, method]
      })
      return Object.fromEntries(methods)
    }
    const to = memoryStorage()
    const recovery = recoverReplica({ from: interrupted(from), to: interrupted(to), id: 'd' })
    await expect(recovery).rejects.toThrow('interrupted')
    outcomes.push(hasWritten ? await read(to).catch((error) => error.message) : 'untouched')
    if (outcomes.at(-1) === 'complete') break
    await recoverReplica({ from, to, id: 'd' })
    await read(to)
  }
  const refusal = 'recoverReplica has not completed this storage; call it again'
  expect([...new Set(outcomes)]).toEqual(['untouched', refusal, 'complete'])
  expect(outcomes.length).toBeGreaterThan(12)
})

test('a recovery overwrites no data, and reads no open member', async () => {
  const { cluster, from } = await withSurvivor()
  const [open, to] = [cluster.storages.get('b') as ReplicaStorage, memoryStorage()]
  const state = await from.get('state')
  await expect(recoverReplica({ from: open, to })).rejects.toThrow('from is in use')
  await expect(recoverReplica({ from: to, to: from })).rejects.toThrow('from has no data')
  await expect(recoverReplica({ from, to: from })).rejects.toThrow('to must be an empty storage')
  await to.appendLog(7, Uint8Array.of(1))
  await expect(recoverReplica({ from, to })).rejects.toThrow('to must be an empty storage')
  expect(await from.get('state')).toEqual(state)
})

test('after a snapshot on each member, a changed rule applies only to new commands', async () => {
  const cluster = new Cluster()
  const members = await cluster.start()
  await members[0].propose('old')
  await Promise.all(members.map((one) => one.takeSnapshot()))
  await Promise.all(members.map((one) => one.close()))
  const changed = await cluster.start(() => ({ stateMachine: new Loud() }))
  await changed[1].propose('new')
  for (const member of changed) expect(await member.query(null)).toEqual(['old', 'NEW'])
})

test('an agreed state outlasts a recovery and a restart', async () => {
  const cluster = new Cluster()
  const [a] = await cluster.start()
  const [from, storage] = [cluster.storages.get('a') as ReplicaStorage, memoryStorage()]
  await a.propose('old')
  await waitFor('the agreement', async () => {
    const { replayRecords } = decodeState((await from.get('state')) as Uint8Array)
    return decodeRecords(replayRecords as Uint8Array)[0]?.isAgreed
  })
  await a.close()
  await recoverReplica({ from, to: storage })
  const alone = await new Cluster().open('a', { join: true, storage })
  await alone.query(null).finally(() => alone.close())
  const stateMachine = Object.assign(new List(), { apply: () => 0 })
  const changed = await new Cluster().open('a', { join: true, storage, stateMachine })
  const outcome = await Promise.race([failureOf(changed), changed.query(null)])
  expect(outcome).toMatchObject({ code: 'REPLAY_CHANGED' })
})

test('the snapshot of a member that lags has all completed commands', async () => {
  const slow = Object.assign(new List(), {
    *stepsBeforeApply() {
      yield* Array(200)
    },
  })
  const [a, , c] = await new Cluster().start((id) => (id === 'c' ? { stateMachine: slow } : {}))
  await a.transferLeadership('a')
  await Promise.all(Array.from({ length: 100 }, () => a.propose('x')))
  const { lastApplied } = a.status()
  expect(await c.takeSnapshot()).toBeGreaterThan(lastApplied)
})

test('takeSnapshot reports the exception of the state machine, and a closed member', async () => {
  const stateMachine = Object.assign(new List(), { snapshot: () => expect.fail('no bytes') })
  const a = await new Cluster().open('a', { voters: ['a'], stateMachine })
  await expect(a.takeSnapshot()).rejects.toThrow(
    'cannot take a snapshot: the state machine threw: no bytes',
  )
  await a.close()
  await expect(a.takeSnapshot()).rejects.toMatchObject({ code: 'CLOSED' })
})

test('a member that was added by editing voters is told to join', async () => {
  const cluster = new Cluster()
  await cluster.start()
  const { message } = await failureOf(await cluster.open('d', { voters: [...'abcd'] }))
  expect(message).toContain('d is not a member; open it with join instead of voters')
})
