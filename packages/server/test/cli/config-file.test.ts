/** `kontiki serve --config`: what a file sets, what takes precedence, and the errors. */
import { writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { normalizeInputs } from '../../src/cli/arguments.ts'
import { serveCommand } from '../../src/commands/serve.ts'

/** Returns the options of the command, without starting a server. */
async function optionsWith(
  text: string | Buffer,
  ...args: string[]
): Promise<Record<string, unknown>> {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const path = join(workplace.folder, 'k.yaml')
  writeFileSync(path, text)
  const command = serveCommand().action(() => {})
  normalizeInputs(command)
  for (const option of command.options) option.makeOptionMandatory(false)
  return (await command.parseAsync(['--config', path, ...args], { from: 'user' })).opts()
}

test('a file has values, switches, lists and a map of servers', async () => {
  const options = await optionsWith(`
id: 007
servers:
  007: 10.0.0.1:5001
  b: '[::1]:5001'
etcd-listen: [127.0.0.1:2379, 10.0.0.1:2379]
election-timeout: 1s # more than the default
bootstrap: true
join: false
page: true
`)
  expect(options).toMatchObject({
    id: '007',
    servers: '007=10.0.0.1:5001,b=[::1]:5001',
    etcdListen: '127.0.0.1:2379,10.0.0.1:2379',
    electionTimeout: 1000,
    bootstrap: true,
    page: '127.0.0.1:0',
  })
  expect(options).not.toHaveProperty('join')
})

test('an item of a list can be a map with one entry', async () => {
  expect((await optionsWith('servers:\n- a: h:1\n- b=h:2')).servers).toBe('a=h:1,b=h:2')
})

test('a file from Windows has the values as people type them', async () => {
  const lines = [
    '\ufeffdata-dir: ~/data',
    'id: a ',
    'etcd-listen: http://127.0.0.1:2379/, 10.0.0.1:2379,',
    'auth-token-ttl: 1 h',
    'quota-bytes: 2GB',
    'lease-clock-drift: 1%',
    'log-level: WARN',
    'bootstrap: True',
    'insecure: no',
  ]
  const options = await optionsWith(Buffer.from(lines.join('\r\n'), 'utf16le'))
  expect(options).toMatchObject({
    dataDir: join(homedir(), 'data'),
    id: 'a',
    etcdListen: '127.0.0.1:2379,10.0.0.1:2379',
    authTokenTtl: 3_600_000,
    quotaBytes: 2e9,
    leaseClockDrift: 0.01,
    logLevel: 'warn',
    bootstrap: true,
  })
  expect(options).not.toHaveProperty('insecure')
})

test('another encoding is refused with its line', async () => {
  const text = Buffer.from('id: a\ndata-dir: Zürich', 'latin1')
  await expect(optionsWith(text)).rejects.toThrow(/k.yaml: line 2 is not valid UTF-8/)
})

test('a no-break space is named as the cause of invalid YAML', async () => {
  await expect(optionsWith('id:\u00a0a\njoin: true')).rejects.toThrow('has no-break spaces')
})

test('flags and the environment take precedence, also to turn a switch off', async () => {
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('KONTIKI_DATA_DIR', 'variable').stubEnv('KONTIKI_BOOTSTRAP', '0')
  const options = await optionsWith('id: file\ndata-dir: file\nbootstrap: true', '--id', 'flag')
  expect(options).toMatchObject({ id: 'flag', dataDir: 'variable' })
  expect(options).not.toHaveProperty('bootstrap')
})

test.each([
  ['dataDir: d', "unknown option 'dataDir'; write data-dir"],
  ['config: other.yaml', "unknown option 'config'; --help lists"],
  [': x', 'unknown option'],
  ['election-timeout: 200', 'election-timeout is invalid. It must be a time such as'],
  ['quota: 1GB', "unknown option 'quota'; the nearest is quota-bytes"],
  ['log: xml', 'log is invalid. Allowed choices are'],
  ['quota-bytes: 1,5GB', 'quota-bytes is invalid. It must be a size such as'],
  ['listen: https://a:1', 'listen is invalid. https://a:1: write host:port, and turn on TLS'],
  ['bootstrap: maybe', 'bootstrap is invalid. It must be true or false.'],
  ['tls:', 'tls is invalid. It must not be empty.'],
  ['data-dir: null', 'data-dir is invalid. It must not be empty.'],
  ['data-dir: [a, b]', 'data-dir is invalid. It must not be a list'],
  ['servers: { a: x:1, b: x:1 }', 'servers is invalid. b and a have the same address.'],
  ['servers: [{ a: x:1, b: x:2 }]', 'servers is invalid. It must not be a list, a map'],
  ['id: b', 'invalid YAML: Map keys must be unique'],
  ['---\nid: b', 'invalid YAML: use only one document'],
])('%j is reported with its line', async (line, problem) => {
  await expect(optionsWith(`# one\nid: a\n${line}\n`)).rejects.toThrow(`k.yaml:3: ${problem}`)
})

test('a file of another kind, or none, is an error', async () => {
  await expect(optionsWith('a=x:1')).rejects.toThrow('k.yaml:1: the file must have lines such as')
  await expect(optionsWith('', '--config', 'no')).rejects.toThrow('cannot read --config no: ENOENT')
})
