/** Look-ups of host names, with resolvers that the tests control. */
import dns, { type LookupAddress } from 'node:dns'
import { createServer } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { addressesIn, HostNames, slowLookupMs } from '../../src/cluster/transport/host-names.ts'
import { TcpDialer } from '../../src/cluster/transport/index.ts'

const at = (address: string): LookupAddress[] => [{ address, family: 4 }]

/** Names in `slow` fail after 10 s, and names that are not in `table` fail at once. */
function system({ hasProcess = true } = {}) {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const table = new Map([['a', at('10.0.0.1')]])
  const slow = new Set<string>()
  const running: string[] = []
  const most = { inPool: 0, ofOneName: 0 }
  const ask = async (way: string, name: string): Promise<LookupAddress[]> => {
    const isSlow = slow.has(name)
    running.push(`${way} ${name}`)
    most.inPool = Math.max(most.inPool, running.filter((one) => one.startsWith('pool')).length)
    most.ofOneName = Math.max(most.ofOneName, running.filter((one) => one.endsWith(name)).length)
    await new Promise((resolve) => setTimeout(resolve, isSlow ? 10_000 : 1))
    running.splice(running.indexOf(`${way} ${name}`), 1)
    if (isSlow && table.has(`late ${name}`)) return table.get(`late ${name}`) as LookupAddress[]
    if (!isSlow && table.has(name)) return table.get(name) as LookupAddress[]
    throw Object.assign(new Error('failed'), { code: isSlow ? 'EAI_AGAIN' : 'ENOTFOUND' })
  }
  const names = new HostNames({
    inPool: (name) => ask('pool', name),
    inChildProcess: async (name) => (hasProcess ? ask('process', name).catch(() => []) : []),
  })
  /** Returns the address or the code of the error after this time; 'waiting' if there is none. */
  const after = async (ms: number, name: string): Promise<string> => {
    let outcome = 'waiting'
    names.addressesOf(name).then(
      ([first]) => (outcome = first?.address ?? ''),
      ({ code }) => (outcome = code),
    )
    await vi.advanceTimersByTimeAsync(ms)
    return outcome
  }
  return { table, slow, running, most, after }
}

const soonMs = slowLookupMs + 10

test('slow names take one thread of the pool at most, and delay no other name', async () => {
  const { table, slow, running, most, after } = system()
  for (const name of ['c', 'd', 'e']) slow.add(name)
  for (let round = 0; round < 100; round++) {
    for (const name of slow) await after(0, name)
    table.set('a', at(`10.0.1.${round}`))
    await after(soonMs, 'a')
    expect(await after(soonMs, 'a')).toMatch(/^10\.0\.1\./)
    table.set(`new${round}`, at('10.0.0.9'))
    expect(await after(soonMs, `new${round}`)).toBe('10.0.0.9')
  }
  expect(most).toEqual({ inPool: 1, ofOneName: 1 })
  expect(running.sort()).toEqual(['process c', 'process d', 'process e'])
})

test('without another process, names wait for the pool and use their last address', async () => {
  const { table, slow, most, after } = system({ hasProcess: false })
  await after(10, 'a')
  table.set('b', at('10.0.0.2'))
  for (const name of ['c', 'd']) await after(0, slow.add(name) && name)
  expect(await after(soonMs, 'a')).toBe('10.0.0.1')
  expect(await after(20_100, 'b')).toBe('10.0.0.2')
  expect(most).toEqual({ inPool: 1, ofOneName: 1 })
})

test('a new address is used at once, and the last one while look-ups are slow', async () => {
  const { table, slow, after } = system()
  expect(await after(10, 'a')).toBe('10.0.0.1')
  table.set('a', at('10.0.0.2'))
  expect(await after(10, 'a')).toBe('10.0.0.2')
  slow.add('a')
  expect(await after(soonMs, 'a')).toBe('10.0.0.2')
  expect(await after(0, 'a')).toBe('10.0.0.2')
  await after(10_000, 'a')
  expect(await after(soonMs, 'a')).toBe('10.0.0.2')
})

test('an answer that is too late for one connection serves the next', async () => {
  const { table, slow, after } = system()
  slow.add('b')
  table.set('late b', at('10.0.0.2'))
  expect(await after(2000, 'b')).toBe('waiting')
  await vi.advanceTimersByTimeAsync(9000)
  expect(await after(soonMs, 'b')).toBe('10.0.0.2')
})

test('the address of a removed name is forgotten', async () => {
  const { table, slow, after } = system()
  await after(10, 'a')
  table.delete('a')
  expect(await after(10, 'a')).toBe('ENOTFOUND')
  slow.add('a')
  expect(await after(10_010, 'a')).toBe('EAI_AGAIN')
})

test('the output of getent gives each address once', () => {
  const output = '::1  STREAM host\n::1  DGRAM\n10.0.0.1  STREAM \n10.0.0.1  RAW\nusage: getent\n'
  expect(addressesIn(output)).toEqual([{ address: '::1', family: 6 }, ...at('10.0.0.1')])
})

test('connections to one name share its look-up', async () => {
  const server = createServer((socket) => socket.resume())
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const answer = (_name: string, _options: unknown, done: (...given: unknown[]) => void) => {
    setImmediate(done, null, at('127.0.0.1'))
  }
  const lookup = vi.spyOn(dns, 'lookup').mockImplementation(answer as never)
  onTestFinished(() => {
    lookup.mockRestore()
    server.close()
  })
  const address = `member.test:${(server.address() as { port: number }).port}`
  const dial = () =>
    new Promise<void>((resolve, reject) => {
      const opened = () => resolve(connection.close())
      const connection = new TcpDialer().connect(address, { opened, frame() {}, closed: reject })
    })
  await Promise.all([dial(), dial(), dial()])
  expect(lookup).toHaveBeenCalledTimes(1)
})
