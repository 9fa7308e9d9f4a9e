/** Lists of servers, paths and choices on the command line, as users type and save them. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { Command, Option } from 'commander'
import { expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { addressList, normalizeInputs } from '../../src/cli/arguments.ts'

function newFolder(): string {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  return workplace.folder
}

test.each([
  'a=h:1, b=h:2,',
  'a = h:1 b = h:2',
  'a=h:1; b=h:2;',
  '"a=h:1,b=h:2"\r',
  'a=http://h:1,b=HTTP://h:2/',
])('%j lists two servers', (list) => {
  expect(addressList(list)).toEqual(['a=h:1', 'b=h:2'])
})

test.each(['utf8', 'utf16le'] as const)('a file in %s may have CRLF and comments', (encoding) => {
  const file = join(newFolder(), 'servers.txt')
  writeFileSync(file, '\ufeff# servers\r\na=h:1 # first\r\n# c=h:3\r\nb=h:2\r\n', encoding)
  expect(addressList(file)).toEqual(['a=h:1', 'b=h:2'])
  writeFileSync(file, '\ufeff# servers\ra=h:1\rb=https://h:2', encoding)
  expect(() => addressList(file)).toThrow('servers.txt:3: https://h:2: write host:port')
})

test('arguments that are paths may have a tilde, and other arguments stay as they are', () => {
  const command = new Command()
    .argument('<value>')
    .argument('<dir...>')
    .addOption(new Option('--format <format>').choices(['json']))
    .action(() => {})
  normalizeInputs(command)
  const existing = join(newFolder(), 'data ')
  mkdirSync(existing)
  command.parse([' ~/a', '~/b', existing, '--format', 'JSON'], { from: 'user' })
  expect(command.processedArgs).toEqual([' ~/a', [join(homedir(), 'b'), existing]])
  expect(command.opts()).toEqual({ format: 'json' })
})
