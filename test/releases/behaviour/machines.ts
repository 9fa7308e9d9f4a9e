/** The cases for state machines: those of `defineMachine`, one on disk, and a plain one. */
import { aborted, inTurn, outcome, together, tracked } from './observation.ts'
import type { Cases, Opened } from './placements.ts'

export const machineCases: Cases<Opened<'beside'>['machines']['counter']> = {
  'commands and queries': ({ commands, queries }) =>
    inTurn(
      () => commands.add(2),
      () => commands.add(2, aborted),
      () => commands.add(2, { timeoutMs: -1 }),
      () => queries.sum(),
      () => queries.sum(undefined, { consistency: 'stale' }),
      () => queries.sum(undefined, aborted),
    ),
  'concurrent commands': async ({ commands }) => (await together(() => commands.add(1))).sort(),
  'a refusal among concurrent commands': ({ commands }) =>
    together((user) => (user === 'bob' ? commands.add(-1) : commands.echo(user))),
  exceptions: ({ commands, queries }) => inTurn(commands.fail, queries.fail, queries.sum),
  'unusual inputs'({ commands }) {
    const inputs = [undefined, null, { $date: 1 }, [undefined], new Date(0), 1n, Number.NaN]
    return inTurn(...inputs.map((input) => () => commands.echo(input)))
  },
  'a result that is not JSON': ({ commands }) => outcome(commands.typed),
  'the context of a command'({ commands }) {
    const names = ['index', 'term', 'timeMs', 'version', 'dateMs', 'seed', 'random']
    return Promise.all(names.map((name) => commands.context(name)))
  },
}

/** The last case closes the store. */
export const besideCases: Cases<Opened<'beside'>> = {
  'a machine on disk'({ machines }) {
    const journal = tracked('DiskCalls', machines.journal)
    return inTurn(
      () => together(async (user) => [...(await journal.propose(Buffer.from(user)))]),
      () => journal.propose(Uint8Array.of(1), aborted),
      async () => JSON.parse(`${Buffer.from(await journal.query(Uint8Array.of()))}`).length,
    )
  },
  'a database beside the store': ({ machines: { db } }) =>
    inTurn(
      () => db.run("INSERT INTO seats VALUES (1, 'ada')"),
      () => db.all('SELECT * FROM seats'),
    ),
  'machines of a closed store': (store) =>
    inTurn(
      () => store.close(),
      () => store.machines.counter.commands.add(1),
      () => store.machines.journal.query(Uint8Array.of()),
      () => store.machines.db.get('SELECT 1'),
    ),
}

/** The last case closes the server or the client. */
export const plainCases: Cases<Opened<'plain'>> = {
  'propose and query': (target) =>
    inTurn(
      () => together((user) => target.propose(user)),
      () => together((user) => target.query(user === 'bob' ? 'fail' : user)),
      () => target.propose(1, { session: false }),
      () => target.propose(1, aborted),
      () => target.propose('x'.repeat(3 * 2 ** 20)),
      () => target.query(1, { consistency: 'any' as never }),
    ),
  async 'status and events'(target) {
    if (!('on' in target)) return (await target.status()).map(({ status }) => status?.role)
    await target.ready()
    const event = await new Promise<object>((resolve, reject) => {
      target.on('commit', reject)
      target.off('commit', reject)
      target.on('commit', resolve)
      target.propose(1).catch(reject)
    })
    return [target.id, target.address.split(':')[0], target.status().role, Object.keys(event)]
  },
  'propose and query after close': (target) =>
    inTurn(
      () => target.close(),
      () => target.propose(1),
      () => target.query(1),
    ),
}
