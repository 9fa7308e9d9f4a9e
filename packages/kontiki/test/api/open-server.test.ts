/** Three servers in one process, over TCP and with their logs on disk, as a program uses them. */
import { describe, expect, type TestContext, test } from 'vitest'
import { type Counter, value } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { KontikiError } from '../../src/index.ts'
import { Cluster, type CounterServer, steady } from './servers.ts'

async function start(t: TestContext, count: number, settings = {}): Promise<Cluster> {
  const cluster = await Cluster.start(count, settings)
  t.onTestFinished(() => cluster.end())
  return cluster
}

function servers(of: Cluster): CounterServer[] {
  return [...of.running.values()]
}

async function failureOf(operation: Promise<unknown>): Promise<KontikiError> {
  try {
    await operation
  } catch (error) {
    expect(error).toBeInstanceOf(KontikiError)
    return error as KontikiError
  }
  throw new Error('it did not fail')
}

// The tests mostly wait for elections and timeouts.
describe.concurrent('openServer', () => {
  test('every server proposes and answers, whichever leads', async (t) => {
    const three = await start(t, 3)
    let sum = 0
    for (const [i, server] of servers(three).entries()) {
      sum += i + 1
      expect(await server.propose({ add: i + 1 })).toBe(sum)
    }
    for (const server of servers(three)) {
      expect(await server.query(value)).toBe(sum)
      expect(await server.query(value, { consistency: 'lease' })).toBe(sum)
    }
  })

  test('many concurrent commands through all servers are each executed once', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    const results = await Promise.all(
      Array.from({ length: 400 }, (_, i) => {
        const from = [...servers(three), client][i % 4] as CounterServer
        return from.propose({ add: 1 })
      }),
    )
    expect(results.sort((a, b) => a - b)).toEqual(Array.from({ length: 400 }, (_, i) => i + 1))
    await waitFor('every server to have applied all', () => {
      return [...three.machines.values()].every((machine) => machine.value === 400)
    })
  })

  test('when the leader is closed, the others continue, and clients only wait', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    expect(await client.propose({ add: 1 })).toBe(1)
    const leader = await three.leader()
    const during = client.propose({ add: 1 })
    await three.close(leader.id)
    expect(await during).toBe(2)
    expect(await client.propose({ add: 1 })).toBe(3)
    for (const server of servers(three)) expect(await server.query(value)).toBe(3)
    const afterwards = await failureOf(leader.propose({ add: 100 }))
    expect(afterwards).toMatchObject({ code: 'CLOSED', outcome: 'notApplied' })
    expect(afterwards.message).toContain(`server ${leader.id} was closed`)
  })

  test('all servers are closed and opened again: no answered command is lost', async (t) => {
    const three = await start(t, 3)
    const [first] = servers(three) as [CounterServer]
    for (let i = 0; i < 20; i++) await first.propose({ add: 1 })
    for (const id of Object.keys(three.addresses)) await three.close(id)
    for (const id of Object.keys(three.addresses)) await three.open(id)
    const [again] = servers(three) as [CounterServer]
    expect(await again.query(value)).toBe(20)
    expect(await again.propose({ add: 1 })).toBe(21)
    const machine = three.machines.get(again.id) as Counter
    await waitFor('the log to be applied once', () => machine.applied === 21)
  })

  test('a minority that returns catches up', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    await three.leader()
    await three.close('c')
    for (let i = 0; i < 50; i++) await client.propose({ add: 1 })
    await three.open('c')
    await waitFor('the server to have all', () => three.machines.get('c')?.value === 50)
  })

  test('without a majority nothing happens, and the client learns it in time', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    await client.propose({ add: 1 })
    await three.close('a')
    await three.close('b')
    const last = servers(three)[0] as CounterServer
    const error = await failureOf(last.propose({ add: 1 }, { timeoutMs: 1500 }))
    expect(error.code).toBe('TIMEOUT')
    expect(error.message).toContain('1500 ms')
  })

  test('a server reports its role, term, leader and commits, and that it is closed', async (t) => {
    const one = await start(t, 1)
    const [server] = servers(one) as [CounterServer]
    const reported: string[] = []
    const onCommit = (): number => reported.push('commit')
    server.on('commit', onCommit)
    server.on('closed', () => reported.push('closed'))
    await server.propose({ add: 1 })
    expect(reported.filter((what) => what === 'commit').length).toBeGreaterThanOrEqual(2)
    server.off('commit', onCommit)
    const before = reported.length
    await server.propose({ add: 1 })
    expect(reported).toHaveLength(before)
    server.on('role', ({ role }) => reported.push(role))
    await one.close('a')
    expect(reported.slice(-2)).toEqual(['stopped', 'closed'])
    expect(server.status()).toMatchObject({ role: 'stopped', leaderId: null })
  })

  test('a server reports elections', async (t) => {
    const three = await start(t, 3)
    const leader = await three.leader()
    const others = servers(three).filter((server) => server !== leader)
    const reported: string[] = []
    for (const server of others) {
      server.on('term', ({ term }) => reported.push(`term ${term}`))
      server.on('role', ({ role }) => reported.push(role))
      server.on('leader', ({ leaderId }) => reported.push(`leader ${leaderId}`))
    }
    await three.close(leader.id)
    const next = await three.leader()
    await waitFor('everything to be told', () => {
      const term = `term ${next.status().term}`
      return [term, 'candidate', 'leader', `leader ${next.id}`].every((what) =>
        reported.includes(what),
      )
    })
  })

  test('a command fails if the state machine throws, and all servers continue', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    const warnings: string[] = []
    for (const server of servers(three)) {
      server.on('warning', ({ code, text }) => code === 'COMMAND_FAILED' && warnings.push(text))
    }
    const nothing = await failureOf(client.propose(null as never))
    expect(nothing).toMatchObject({ code: 'COMMAND_FAILED', outcome: 'applied' })
    expect(nothing.message).toContain("Cannot use 'in' operator")
    for (const server of [client, ...servers(three)]) {
      const error = await failureOf(server.propose({ explode: true }))
      expect(error).toMatchObject({ code: 'COMMAND_FAILED', outcome: 'applied' })
      expect(error.message).toContain('this machine explodes')
    }
    expect(await client.propose({ add: 1 })).toBe(1)
    await waitFor('every server to have applied all', () => {
      return [...three.machines.values()].every(({ applied }) => applied === 5)
    })
    // Fewer than the twelve exceptions, since any client can cause them at any rate.
    expect(warnings.length).toBeGreaterThanOrEqual(3)
    expect(warnings.length).toBeLessThan(12)
    expect(warnings[0]).toMatch(
      /^the state machine threw at entry \d+.*TypeError.* at Counter.apply/,
    )
    await three.close('a')
    const again = await three.open('a')
    expect(await again.query(value)).toBe(1)
  })

  test('a state machine that exhausts the stack stops its server before it answers', async (t) => {
    const one = await start(t, 1)
    const [server] = servers(one) as [CounterServer]
    const errors: Error[] = []
    const ends: string[] = []
    server.on('error', (error) => errors.push(error))
    server.on('closed', () => ends.push('closed'))
    await server.propose({ add: 1 })
    server.on('role', ({ role }) => ends.push(role))
    const waiting = [{ overflow: true } as const, { add: 1 }].map((command) => {
      return failureOf(server.propose(command))
    })
    const [error, other] = (await Promise.all(waiting)) as [KontikiError, KontikiError]
    expect(error).toMatchObject({ code: 'SERVER_FAILED', outcome: 'unknown' })
    expect(error.message).toContain('server a has failed')
    expect(error.message).toContain('Maximum call stack size exceeded')
    expect(other.code).toBe('SERVER_FAILED')
    expect(errors).toHaveLength(1)
    await waitFor('the server to be closed', () => ends.length === 2)
    expect(ends).toEqual(['stopped', 'closed'])
    expect(server.status().role).toBe('stopped')
    const later = await failureOf(server.propose({ add: 1 }))
    expect(later).toMatchObject({ code: 'SERVER_FAILED', outcome: 'notApplied' })
    // The directory and the port are free again.
    await one.close('a')
    const reopened = await one.open('a')
    reopened.on('error', (again) => errors.push(again))
    expect((await failureOf(reopened.propose({ add: 1 }))).code).toBe('SERVER_FAILED')
    expect(errors).toHaveLength(2)
  })

  test('a command is aborted by its signal', async (t) => {
    const three = await start(t, 3)
    const client = three.client()
    await client.propose({ add: 1 })
    await three.close('a')
    await three.close('b')
    const controller = new AbortController()
    const reason = new Error('not wanted any more')
    const waiting = failureOf(client.propose({ add: 1 }, { signal: controller.signal }))
    controller.abort(reason)
    expect(await waiting).toMatchObject({ code: 'ABORTED', cause: reason })
    const never = failureOf(client.propose({ add: 1 }, { signal: AbortSignal.abort() }))
    expect(await never).toMatchObject({ code: 'ABORTED', outcome: 'notApplied' })
  })

  test('a client gets the status of every server, or the reason why it is missing', async (t) => {
    const three = await start(t, 3, steady)
    const client = three.client()
    const leader = await three.leader()
    await client.propose({ add: 1 })
    const gone = servers(three).find((server) => server !== leader) as CounterServer
    await three.close(gone.id)
    const reports = await client.status({ timeoutMs: 60_000 })
    expect(reports.map(({ address }) => address)).toEqual(Object.values(three.addresses))
    for (const { address, status, error } of reports) {
      if (address === gone.address) expect(error?.code).toBe('UNREACHABLE')
      else expect(status?.leaderId).toBe(leader.id)
    }
    expect(reports.filter(({ status }) => status?.role === 'leader')).toHaveLength(1)
  })

  test('only an operation fails that cannot be encoded or decoded', async (t) => {
    const one = await start(t, 1)
    const [server] = servers(one) as [CounterServer]
    const bad = await failureOf(server.propose({ add: Number.NaN }))
    expect(bad).toMatchObject({ code: 'REFUSED', outcome: 'notApplied' })
    expect(bad.message).toContain('the command cannot be encoded')
    const client = one.client({
      codecs: {
        result: {
          encode: () => new Uint8Array(0),
          decode: () => {
            throw new Error('unreadable')
          },
        },
      },
    })
    const unreadable = await failureOf(client.propose({ add: 1 }))
    expect(unreadable).toMatchObject({ code: 'BAD_ANSWER', outcome: 'unknown' })
    expect(await server.query(value)).toBe(1)
  })
})
