/** The settings of a server without a list: its name, its address, and the forms of `discover`. */
import { expect, test } from 'vitest'
import { Instances } from '../../../../test/harness/instances.ts'
import { startNameServer } from '../../../../test/harness/name-server.ts'
import { rankHosts } from '../../src/api/open-server/discovery-options.ts'
import { addressSource } from '../../src/api/runtime/look-up.ts'
import { searchNames } from '../../src/api/runtime/look-up-dns.ts'
import { openClient, openStore, type StoreSettings } from '../../src/index.ts'

test('a store with only a directory is alone, has no port, and keeps its name', async () => {
  const settings = { dataDir: new Instances().path('a'), segmentBytes: 64 * 1024 }
  const ports = () => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPServerWrap')
  const before = ports().length
  const first = await openStore(settings)
  await first.put('k', 'v')
  expect(ports().length).toBeLessThanOrEqual(before)
  await first.close()
  await using second = await openStore(settings)
  expect(second.server.id).toBe(first.server.id)
  expect((await second.get('k'))?.value).toBe('v')
})

const local = { discover: ['127.0.0.1:1'], listen: '127.0.0.1:0' }

test.each<[Partial<StoreSettings>, string]>([
  [{ size: 3 }, 'size needs discover'],
  [{ discover: undefined, secret: 's'.repeat(32) }, 'discover must not be undefined with secret'],
  [{ listen: '127.0.0.1:0' }, 'servers or discover must be given'],
  [{ ...local, listen: '0.0.0.0:7101' }, 'secret or tls must be set, because any host'],
  [{ discover: 'dns://127.0.0.1:1/app.test:7101' }, 'secret or tls must be set'],
  [{ discover: ['127.0.0.1:1'] }, 'listen must be given, because discover names no port'],
  [{ ...local, size: 0 }, 'size must be a whole number from 1 to 9; it is 0'],
  [{ ...local, bootstrap: true }, 'bootstrap must not be set together with discover'],
  [{ ...local, clusterId: 'x' }, 'clusterId must not be set together with discover'],
  [{ ...local, advertise: '0.0.0.0:1' }, 'advertise must be the address of one machine'],
  [{ ...local, replaceAfterMs: 10 }, 'replaceAfterMs must be a number from 3000 up'],
  [{ clusterName: 'shop' }, 'clusterName needs discover'],
  [{ ...local, clusterName: '' }, 'clusterName must have 1 to 255 bytes'],
  [{ ...local, handOverTimeoutMs: -1 }, 'handOverTimeoutMs must be'],
  [{ ...local, discover: '' }, 'or a function that returns one; it is empty'],
  [{ ...local, discover: 'app.test' }, 'app.test: an address has the form host:port'],
  [{ ...local, discover: 'dns://app.test:70000' }, "it is 'dns://app.test:70000'"],
  [{ ...local, discover: 'dns://ns.test/app.test:1' }, "name server 'ns.test' is no IP address"],
])('%o is refused', async (settings, message) => {
  await expect(openStore({ storage: 'memory', ...settings })).rejects.toThrow(message)
})

test('a client has servers or discover', () => {
  expect(() => openClient({ servers: '127.0.0.1:1', discover: '127.0.0.1:1' })).toThrow('together')
})

test('A, AAAA and SRV records are looked up, and a failure is not an empty answer', async () => {
  const names = await startNameServer()
  names.records.set('app.test', ['127.0.0.2', '::1']).set('one.test', ['127.0.0.3'])
  names.records.set('_app._tcp.test', ['one.test:5', 'gone.test:6'])
  const lookUp = (name: string) => addressSource(`dns://${names.address}/${name}`).lookUp()
  expect(await lookUp('app.test:7')).toEqual(['127.0.0.2:7', '[::1]:7'])
  expect(await lookUp('_app._tcp.test')).toEqual(['127.0.0.3:5'])
  expect(await lookUp('gone.test:7')).toEqual([])
  names.isFailing = true
  await expect(lookUp('app.test:7')).rejects.toThrow(/app.test:7 has failed: .*ESERVFAIL/)
})

test('a function that returns no addresses is reported', async () => {
  await expect(addressSource(() => ['app']).lookUp()).rejects.toThrow('has the form host:port')
  await expect(addressSource(() => null as never).lookUp()).rejects.toThrow('null is no list')
})

test('the own address is the one in the network of the others', () => {
  const interfaces = [
    { address: '127.0.0.1', cidr: '127.0.0.1/8', internal: true },
    { address: '172.17.0.2', cidr: '172.17.0.2/16', internal: false },
    { address: '10.0.1.5', cidr: '10.0.1.5/24', internal: false },
    { address: 'fd00::5', cidr: 'fd00::5/112', internal: false },
  ]
  const nearestHost = (...given: Parameters<typeof rankHosts>) => rankHosts(...given)[0]
  expect(rankHosts(interfaces, ['10.0.1.9'])).toEqual(['10.0.1.5', '172.17.0.2', 'fd00::5'])
  expect(nearestHost(interfaces, ['172.17.0.9', '10.0.1.5'])).toBe('10.0.1.5')
  expect(nearestHost(interfaces, ['10.0.1.9'])).toBe('10.0.1.5')
  expect(nearestHost(interfaces, ['fd00:1::9'])).toBe('fd00::5')
  expect(nearestHost(interfaces, ['localhost'])).toBe('127.0.0.1')
  expect(nearestHost(interfaces, [])).toBe('172.17.0.2')
})

const kubernetes = 'search dev.svc.local svc.local\noptions timeout:1 ndots:5\n'

test.each<[string, string, NodeJS.ProcessEnv, string]>([
  ['app.dev', kubernetes, {}, 'app.dev.dev.svc.local app.dev.svc.local app.dev'],
  ['app.dev', kubernetes, { RES_OPTIONS: 'ndots:1', LOCALDOMAIN: 'x' }, 'app.dev app.dev.x'],
  ['app.dev.', kubernetes, {}, 'app.dev.'],
  ['app', 'search one\r\n# search two\r\ndomain\tthree\r\n', {}, 'app.three app'],
  ['app', 'search .\n', {}, 'app'],
  ['app', '', {}, 'app.site.test app'],
])('%s is completed as resolv.conf %j and %j define', (name, config, env, names) => {
  expect(searchNames(name, config, env, 'host.site.test').join(' ')).toBe(names)
})

test.each([
  ['dns://App.Test.:7101', 'app.test'],
  ['dns://10.0.0.2:53/app.test:7102', 'app.test'],
  ['dns://_kontiki._tcp.app.test', 'app.test'],
  ['dns://10.0.0.1:7101', ''],
  ['10.0.0.1:7101,10.0.0.2:7101', ''],
])('the default name of the cluster at %s is %j', (discover, name) => {
  expect(addressSource(discover).dnsName()).toBe(name)
})
