/** The exchange of digests ends, in whatever order its messages arrive. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { Agreement } from '../../src/consensus/replica/agreement.ts'

const ids = [...'abc']

test.each(['snapshot', 'state'] as const)('after a difference of a %s that heals', (kind) => {
  for (let seed = 0; seed < 200; seed++) {
    const random = new Random(seed)
    /** The events of each link and each server stay in order. */
    const queues = new Map<string, (() => void)[]>()
    const add = (name: string, event: () => void) =>
      queues.set(name, [...(queues.get(name) ?? []), event])
    const servers = new Map<string, Agreement>()
    for (const id of ids) {
      const configuration = { voters: ids, votersOld: null, learners: [] }
      const server = new Agreement({
        state: { id, configuration, role: { kind: 'follower', leaderId: null } } as never,
        now: () => 0,
        soon: (callback) => add(id, callback),
        send: (to, report) => add(id + to, () => servers.get(to)?.received(report, id)),
        isHeld: () => false,
        ...{ changed() {}, awaited() {}, differs() {}, outvoted() {} },
      })
      servers.set(id, server)
      const subject = { key: 1, name: '', kind }
      add(`${id} applies`, () => server.add(subject, 1, id.charCodeAt(0)))
      add(`${id} applies`, () => server.add(subject, 2, 7))
    }
    const waiting = () => [...queues.values()].filter((events) => events.length > 0)
    for (let count = 0; count < 500 && waiting().length > 0; count++)
      random.pick(waiting()).shift()?.()
    expect(waiting(), `seed ${seed}`).toEqual([])
    expect([...servers.values()].map((one) => one.track(1).agreedIndex)).toEqual([2, 2, 2])
  }
})
