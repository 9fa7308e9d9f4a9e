/** Deploys that change the shape of a state, with servers that replay and servers that restore. */
import { randomBytes, randomUUID } from 'node:crypto'
import { defineMachine, type Machine } from 'kontiki'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { openCluster } from '../../src/index.ts'
import { closeClusters, opened } from '../clusters.ts'

afterEach(closeClusters)

// biome-ignore lint/suspicious/noExplicitAny: each version has another type of state.
type Any = any

const commands = {
  take: (state: Any, seat: string) => (state.seats ?? state.taken).push(seat) <= state.limit,
  forget: (state: Any, user: string) => delete state.users[user],
  all: (state: Any) => state,
}
const queries = { all: (state: Any) => state }

function program(version: number, state: () => Any, rest: object = {}) {
  return defineMachine({ version, state, commands, queries, ...rest })
}

/** Returns a program as Kontiki ran it before the log had initial states. */
function onEarlierRelease<M extends Machine<unknown, unknown>>(machine: M): M {
  const create = machine.create.bind(machine)
  machine.create = (host) => {
    const one = create(host)
    const features = one.features as NonNullable<typeof one.features>
    const names = features.known.names.filter((name) => !name.startsWith('defineMachine'))
    const known = { ...features.known, names }
    Object.assign(features, { known, hooks: null, established: () => [] })
    return one
  }
  return machine
}

const first = () => ({ seats: [], limit: 2, users: { admin: 1 }, config: { color: 'red' } })

/** Opens a cluster, with or without the store. `deploy` replaces its programs one by one. */
function start(place: string, initial: ReturnType<typeof program>, settings: object = {}) {
  const programs = new Map<string, typeof initial>()
  const machineOn = (id: string) => programs.get(id) ?? initial
  const trace: string[] = []
  const common = { trace: (line: string) => void trace.push(line), ...settings }
  const machinesOn = (id: string) => ({ main: machineOn(id) })
  const cluster =
    place === 'alone'
      ? openCluster(3, { machine: initial, machineOn, ...common })
      : openCluster(3, { store: true, machines: { main: initial }, machinesOn, ...common })
  opened.push(cluster)
  const calls = 'connect' in cluster ? cluster.connect('ada').machines.main : cluster
  const deploy = async (next: typeof initial, ids = cluster.serverIds): Promise<void> => {
    for (const id of ids) {
      programs.set(id, next)
      cluster.restart(id)
      await calls.queries.all()
    }
    await cluster.settle()
    await cluster.run(200)
    await cluster.settle()
  }
  return { cluster, calls, deploy, trace, programs }
}

function warnings(): () => string {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  return () => warn.mock.calls.map(([text]) => text).join('\n')
}

describe.each(['alone', 'in a store'])('a state machine %s', (place) => {
  test('gets the new fields of a version, and keeps all that it has', async () => {
    const { calls, deploy, trace } = start(place, program(1, first))
    await calls.commands.take('1A')
    await calls.commands.forget('admin')
    const second = program(2, () => ({
      waiting: ['crew'],
      seats: ['0A'],
      limit: 0,
      users: { admin: 1, guest: 2 },
      config: { size: { rows: 3 } },
    }))
    await deploy(second, ['s1', 's2'])
    expect(await calls.queries.all()).toEqual({ ...first(), seats: ['1A'], users: {} })
    await deploy(second, ['s3'])
    expect(await calls.queries.all()).toEqual({
      seats: ['1A'],
      limit: 2,
      users: { guest: 2 },
      config: { color: 'red', size: { rows: 3 } },
      waiting: ['crew'],
    })
    const restored = trace.flatMap((line) => /(s\d) restores a snapshot/.exec(line)?.[1] ?? [])
    expect(new Set(restored)).toEqual(new Set(['s1', 's3']))
  })

  const migrate = {
    2: (state: Any) => {
      state.taken.push(...state.seats)
      delete state.seats
    },
    3: (state: Any) => ({ ...state, limit: 10 * state.limit }),
  }
  const second = program(2, () => ({ taken: [], limit: 5, bonus: 2 }), {
    migrate: { 2: migrate[2] },
  })
  const third = program(3, () => ({ taken: [], limit: 50, bonus: 3 }), { migrate })

  test.each([1, 2, 3])('runs each migration once, whatever fails (seed %i)', async (seed) => {
    const { calls, deploy } = start(place, program(1, first), { seed, faults: true })
    await calls.commands.take('1A')
    await deploy(second)
    await calls.commands.take('1B')
    await deploy(third)
    await deploy(third)
    const { seats: _, ...kept } = first()
    expect(await calls.queries.all()).toEqual({ ...kept, taken: ['1A', '1B'], limit: 20, bonus: 2 })
  })

  test('runs the migrations of the versions that a deploy skips', async () => {
    const { calls, deploy } = start(place, program(1, first))
    await calls.commands.take('1A')
    await deploy(third)
    expect(await calls.queries.all()).toMatchObject({ taken: ['1A'], limit: 20, bonus: 3 })
  })

  test.each(['s1', 's2', 's3'])('gets the fields of version 2 if only %s has it', async (id) => {
    const { calls, deploy, programs } = start(place, program(1, first))
    await calls.commands.take('1A')
    for (const one of ['s1', 's2', 's3']) programs.set(one, one === id ? second : third)
    await deploy(
      third,
      ['s1', 's2', 's3'].filter((one) => one !== id),
    )
    await deploy(second, [id])
    expect(await calls.queries.all()).toMatchObject({ taken: ['1A'], limit: 2, bonus: 2 })
  })

  test('runs no migration in a new cluster, and refuses one that comes too late', async () => {
    const { calls, deploy } = start(
      place,
      program(3, () => ({ taken: [], limit: 50, bonus: 3 })),
    )
    await calls.commands.take('1A')
    await expect(deploy(third).then(() => calls.queries.all())).rejects.toThrow(
      'migrate[2] was added after version 2 became active',
    )
    expect(await start(place, third).calls.queries.all()).toMatchObject({ limit: 50 })
  })

  test.each([
    [(state: Any) => state.missing.length, /migrate\[2\] threw: Cannot read/],
    [(state: Any) => state.seats.push('1B'), /returned a value of type Number, but state\(\)/],
    [(state: Any) => Object.assign(state.config, {}), /returned a state without the field seats/],
  ])('fails the test of a deploy if a migration is wrong: %s', async (wrong, problem) => {
    const { calls, deploy } = start(place, program(1, first))
    await calls.commands.take('1A')
    await expect(deploy(program(2, first, { migrate: { 2: wrong } }))).rejects.toThrow(problem)
  })

  test.each([1, 2, 3, 4])('fails a deploy that misreads old snapshots, seed %i', async (seed) => {
    const json = (wrap: (state: Any) => Any) => ({
      snapshot: (state: Any) => [Buffer.from(JSON.stringify(state))],
      restore: (chunks: Iterable<Uint8Array>) => wrap(JSON.parse(`${Buffer.concat([...chunks])}`)),
    })
    const { cluster, calls, deploy } = start(
      place,
      program(
        1,
        first,
        json((state) => state),
      ),
      { seed },
    )
    await calls.commands.take('1A')
    const forgetful = program(
      2,
      first,
      json((state) => ({ ...state, seats: [] })),
    )
    await expect(deploy(forgetful)).rejects.toThrow(/not deterministic|differs after/)
    await expect(cluster.settle()).rejects.toMatchObject({ code: 'CLUSTER_FAILED' })
  })

  test('of an earlier release gets new fields, in the same order on all servers', async () => {
    const old = onEarlierRelease(program(1, first))
    const { cluster, calls, programs } = start(place, old, { snapshotEveryEntries: Infinity })
    await calls.commands.take('1A')
    const next = () => ({ waiting: [], ...first(), config: { size: 3, color: 'red' } })
    for (const id of cluster.serverIds) {
      programs.set(id, program(2, next))
      cluster.restart(id)
    }
    await cluster.run(5000)
    // The test cluster compares the JSON that each server returns for this command.
    await calls.commands.all()
    await cluster.settle()
    expect(await calls.queries.all()).toEqual({ ...next(), seats: ['1A'] })
  })

  test('keeps its state when only Kontiki is upgraded, and can change it afterwards', async () => {
    const { cluster, calls, deploy, programs } = start(place, onEarlierRelease(program(1, first)))
    await calls.commands.take('1A')
    await calls.commands.forget('admin')
    // Such a release cannot run beside this one.
    for (const id of cluster.serverIds) {
      programs.set(id, program(1, first))
      cluster.restart(id)
    }
    await cluster.run(5000)
    await deploy(third)
    expect(await calls.queries.all()).toEqual({
      taken: ['1A'],
      limit: 20,
      users: {},
      config: { color: 'red' },
      bonus: 3,
    })
  })
})

test('a version whose migration uses random numbers is not activated', async () => {
  const { deploy, trace } = start('alone', program(1, first))
  const migrate = { 2: (state: Any) => ({ ...state, id: randomBytes(8).toString('hex') }) }
  await deploy(program(2, first, { migrate })).catch((error) => trace.push(error.message))
  expect(trace.join('\n')).toContain('its migration gave two results for one state')
})

test('a new counter that an old command has made NaN starts at its initial value', async () => {
  const warned = warnings()
  const counting = { ...commands, take: (state: Any) => void state.count++ }
  const second = program(2, () => ({ ...first(), count: 0 }), { commands: counting })
  const one = second.create()
  const older = program(1, first).create().features as Any
  ;(one.features as Any).activate({ ...older.known, initialStates: older.hooks.initialStates() })
  const initialStates = (one.features as Any).hooks.initialStates()
  one.apply([0, 'AA', 'take'], { index: 1, term: 1, timeMs: 0 })
  ;(one.features as Any).activate({ ...one.features?.known, initialStates })
  expect(one.query(['all'])).toMatchObject({ value: { count: 0 } })
  expect(warned()).toContain("the new field 'count'")
})

test('a migration replaces a Map by an object, which gets its new fields', async () => {
  const { calls, deploy } = start(
    'alone',
    program(1, () => new Map([['1A', 'Ada']])),
  )
  await calls.queries.all()
  const migrate = { 2: (owners: Any) => ({ owners }) }
  await deploy(program(2, () => ({ owners: new Map(), waiting: [] }), { migrate }))
  expect(await calls.queries.all()).toEqual({ owners: new Map([['1A', 'Ada']]), waiting: [] })
})

test('a new command brings its fields along, also into frozen objects', async () => {
  const { calls, deploy } = start(
    'alone',
    program(1, () => ({ config: Object.freeze({ a: 1 }) })),
  )
  await calls.queries.all()
  const state = () => ({ config: Object.freeze({ a: 1, b: 2 }) })
  await deploy(program(1, state, { commands: { ...commands, wait: () => {} } }))
  expect(await calls.queries.all()).toEqual(state())
})

test.each(['alone', 'in a store'])('a new field without a version is refused %s', async (place) => {
  const { calls, deploy } = start(place, program(1, first))
  await calls.commands.take('1A')
  const state = () => ({ ...first(), config: { color: 'red', size: 3 } })
  await expect(deploy(program(1, state), ['s1'])).rejects.toThrow(
    /state\(\) has the field 'config.size'.*increase version/,
  )
})

test('a field that a command has deleted or created is not missing', async () => {
  const own = { commands: { ...commands, count: (state: Any) => (state.count ??= 1) } }
  const { calls, deploy } = start('alone', program(1, first, own))
  await calls.commands.forget('admin')
  await (calls.commands as Any).count()
  await deploy(program(1, () => ({ ...first(), count: 0 }), own))
  expect(await calls.queries.all()).toEqual({ ...first(), users: {}, count: 1 })
})

test.each(['s1', 's2', 's3'])('a new cluster has the oldest program, on %s', async (old) => {
  const [one, two] = [program(1, first), program(2, () => ({ limit: 9, waiting: [] }))]
  const cluster = openCluster(3, { machine: one, machineOn: (id) => (id === old ? one : two) })
  opened.push(cluster)
  expect(await cluster.queries.all()).toEqual(first())
  await cluster.settle()
})

test('all servers have the same state even if state() is random', async () => {
  const machine = program(1, () => ({ id: Math.random() }))
  const { calls, deploy } = start('alone', machine)
  const state = await calls.queries.all()
  await deploy(machine)
  expect(await calls.queries.all()).toEqual(state)
})

test('a random key in state() is no new field, and hides none', async () => {
  const state = () => ({ users: { [randomUUID()]: 'admin' } })
  const { calls, deploy } = start('alone', program(1, state))
  const before = await calls.queries.all()
  await deploy(program(1, state))
  expect(await calls.queries.all()).toEqual(before)
  const withCount = program(1, () => ({ ...state(), count: 0 }))
  await expect(deploy(withCount, ['s1'])).rejects.toThrow("state() has the field 'count'")
})

const noise = randomBytes(300 * 1024).toString('base64')
const large = () => ({ ...first(), noise })

test('an initial state that is too large for the log is refused', async () => {
  const cluster = openCluster(1, { machine: program(1, large) })
  opened.push(cluster)
  await expect(cluster.commands.take('1A')).rejects.toThrow(/too large.*fill it with a command/)
  const { calls, deploy } = start('alone', program(1, first))
  await calls.commands.take('1A')
  await expect(deploy(program(2, large), ['s1'])).rejects.toThrow(/too large/)
})

test('a stored state that began too large opens, and gets new fields by migrations', async () => {
  const unchecked = program(1, large)
  const create = unchecked.create.bind(unchecked)
  unchecked.create = (host) => Object.assign(create(host), { checkProgram() {} })
  const { calls, deploy } = start('alone', unchecked)
  await calls.commands.take('1A')
  await deploy(program(1, large))
  const migrate = { 2: (state: Any) => void Object.assign(state, { fund: 0 }) }
  await deploy(program(2, () => ({ ...large(), fund: 0 }), { migrate }))
  expect(await calls.queries.all()).toMatchObject({ seats: ['1A'], fund: 0 })
  const third = program(3, () => ({ ...large(), fund: 0, more: 0 }), { migrate })
  await expect(deploy(third, ['s1'])).rejects.toThrow("add its field 'more' in migrate[3]")
})

test('a missing field counts as a difference between states', async () => {
  const cluster = openCluster(3, { machine: program(1, first) })
  opened.push(cluster)
  await cluster.commands.take('1A')
  await cluster.settle()
  const reply: Any = cluster.machine('s2')?.query(['all'])
  delete reply.value.config
  await expect(cluster.settle()).rejects.toThrow(/not deterministic/)
})
