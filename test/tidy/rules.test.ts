/** Each rule detects files that violate it, and accepts others. */
import { describe, expect, test } from 'vitest'
import * as rules from './code-rules.ts'
import { linkViolations, pathViolations, ruleViolations } from './documents.ts'
import {
  circleViolations,
  deadFileViolations,
  importViolations,
  partViolations,
  reexportViolations,
} from './imports.ts'
import { Code, filesBelow, readText } from './tree.ts'

const code = (text: string, path = 'packages/kontiki/src/consensus/raft/sample.ts') =>
  new Code(path, text)

describe('the content of folders', () => {
  const banned: [string, string][] = [
    ['const now = Date.now()', 'packages/kontiki/src/consensus/raft has no Date'],
    ['const die = Math.random()', 'packages/kontiki/src/consensus/raft has no Math.random'],
    ['export async function f() {}', 'packages/kontiki/src/consensus/raft is synchronous'],
    ['const f = async () => {}', 'packages/kontiki/src/consensus/raft is synchronous'],
    ['let p: Promise<void>', 'packages/kontiki/src/consensus/raft has no Promise'],
    ['setTimeout(f, 5)', 'packages/kontiki/src/consensus/raft has no setTimeout'],
    ['const x = { id: process.pid }', 'packages/kontiki/src/consensus/raft has no process'],
    ['console.log(1)', 'packages/kontiki/src/consensus/raft has no console'],
    ['let b: Buffer', 'packages/kontiki/src/consensus/raft has no Buffer'],
    ['for await (const x of y) {}', 'packages/kontiki/src/consensus/raft is synchronous'],
  ]
  for (const [text, rule] of banned) {
    test(`${text}`, () => {
      expect(rules.bannedViolations(code(text))).toEqual([
        `packages/kontiki/src/consensus/raft/sample.ts:1 ${rule}`,
      ])
    })
  }

  test('names of properties, and names that the file declares, do not count as platform', () => {
    const text = [
      'const a = thing.process + { console: 1, Date: 2 }.console',
      'interface A { readonly process: number; Date(): void }',
      'function f(performance: number) { return performance }',
      'const word = "await Promise Date"  // async setTimeout',
    ].join('\n')
    expect(rules.bannedViolations(code(text))).toEqual([])
  })

  test('code that uses ports may be asynchronous, but has no clock of its own', () => {
    const sample = (text: string) => code(text, 'packages/kontiki/src/consensus/replica/sample.ts')
    expect(rules.bannedViolations(sample('export async function f() { await g() }'))).toEqual([])
    expect(rules.bannedViolations(sample('let t = Date.now()'))).toHaveLength(1)
    expect(rules.bannedViolations(sample('setTimeout(f)'))).toHaveLength(1)
  })

  test('only programs print', () => {
    const text = 'console.error(process.pid, Date.now(), setTimeout)'
    expect(rules.bannedViolations(code(text, 'packages/server/src/sample.ts'))).toEqual([])
    expect(
      rules.bannedViolations(code(text, 'packages/kontiki/src/cluster/disk/sample.ts')),
    ).toEqual(['packages/kontiki/src/cluster/disk/sample.ts:1 prints to the console'])
  })

  test('default exports are detected in every form', () => {
    for (const text of [
      'export default 5',
      'export default function f() {}',
      'export default class A {}',
      'const a = 1\nexport { a as default }',
    ]) {
      expect(rules.defaultExportViolations(code(text))).toHaveLength(1)
    }
    const none = 'switch (a) { default: break }\nexport const a = 1'
    expect(rules.defaultExportViolations(code(none))).toEqual([])
  })

  test('programs that do more than load are detected', () => {
    const program = `#!/usr/bin/env node\n${'main()\n'.repeat(6)}`
    expect(rules.programViolations(code(program, 'bin/x.js'))).toHaveLength(1)
    expect(rules.programViolations(code(program.slice(0, -7), 'bin/x.js'))).toEqual([])
  })
})

describe('size', () => {
  test('is limited for lines, in characters', () => {
    expect(rules.lengthViolations(code(`// ${'ö'.repeat(97)}`))).toEqual([])
    expect(rules.lengthViolations(code(`\n// ${'x'.repeat(98)}`))).toEqual([
      'packages/kontiki/src/consensus/raft/sample.ts:2 is 101 characters long',
    ])
  })

  test('is limited for functions of every kind', () => {
    const body = `{\n${'  f()\n'.repeat(69)}}`
    const forms = [
      `function f() ${body}`,
      `const f = () => ${body}`,
      `class A {\n  m() ${body}\n}`,
      `class A {\n  constructor() ${body}\n}`,
      `class A {\n  get m() ${body}\n}`,
    ]
    for (const text of forms) expect(rules.functionViolations(code(text))).toHaveLength(1)
    const shorter = `function f() {\n${'  f()\n'.repeat(68)}}`
    expect(rules.functionViolations(code(shorter))).toEqual([])
  })
})

describe('names and comments', () => {
  test('files must begin with a comment', () => {
    expect(rules.openingViolations(code('import x'))).toHaveLength(1)
    for (const text of ['/** a */', '// a', '#!/usr/bin/env node\n// a']) {
      expect(rules.openingViolations(code(text))).toEqual([])
    }
  })

  test('remarks about later work are detected', () => {
    for (const word of ['DO', 'ME']) {
      const text = `a\n// ${word === 'DO' ? 'TO' : 'FIX'}${word}: b`
      expect(rules.leftoverViolations(code(text))).toHaveLength(1)
    }
    expect(rules.leftoverViolations(code('// to do: nothing; fixme not'))).toEqual([])
  })

  test('file names are checked', () => {
    for (const path of [
      'packages/kontiki/src/consensus/raft/LogFile.ts',
      'packages/kontiki/src/consensus/raft/log_file.ts',
      'packages/kontiki/src/consensus/raft/utils.ts',
    ]) {
      expect(rules.fileNameViolations(path)).toHaveLength(1)
    }
    const good = [
      'packages/kontiki/src/consensus/raft/log-file.ts',
      'docs/decisions/0001-a-b.md',
      'docs/README.md',
    ]
    for (const path of [...good, 'test/a.test.ts']) {
      expect(rules.fileNameViolations(path)).toEqual([])
    }
  })

  test('type names are checked', () => {
    const bad = ['interface ILog {}', 'class LogImpl {}', 'class LogManager {}']
    for (const text of bad) expect(rules.typeNameViolations(code(text))).toHaveLength(1)
    for (const text of ['interface Inflight {}', 'class IoError {}', 'class Log {}']) {
      expect(rules.typeNameViolations(code(text))).toEqual([])
    }
  })

  test('tests that do not run are detected', () => {
    for (const how of ['only', 'skip', 'todo', 'skipIf(true)']) {
      for (const runner of ['test', 'it', 'describe']) {
        const text = `${runner}.${how}('x', () => {})`
        expect(rules.suspendedTestViolations(code(text))).toHaveLength(1)
      }
    }
    expect(rules.suspendedTestViolations(code('test("x", () => list.only)'))).toEqual([])
    expect(rules.suspendedTestViolations(code('test.each([1])("x", () => {})'))).toEqual([])
  })
})

test('hooks that a helper registers at its import are detected', () => {
  const hook = 'afterEach(() => end())'
  expect(rules.sharedHookViolations(code(hook, 'test/raft/helper.ts'))).toHaveLength(1)
  expect(rules.sharedHookViolations(code(`  ${hook}`, 'test/raft/helper.ts'))).toEqual([])
  expect(rules.sharedHookViolations(code(hook, 'packages/kontiki/test/raft/log.test.ts'))).toEqual(
    [],
  )
})

describe('imports', () => {
  const of = (text: string, path?: string) => importViolations(code(text, path))
  const server = 'packages/kontiki/src/consensus/replica/a.ts'

  test('are refused past the index file, out of the package, and without an extension', () => {
    expect(of("import { a } from '../raft/log.ts'", server)).toEqual([
      `${server}:1 packages/kontiki/src/consensus/raft is imported through its index.ts: ` +
        "'../raft/log.ts'",
    ])
    expect(of("import { a } from '../../../test/a.ts'")).toHaveLength(1)
    expect(of("import { a } from './log'")).toHaveLength(1)
  })

  test('are refused if Node is not allowed, and for undeclared packages', () => {
    expect(of("import fs from 'node:fs'")).toHaveLength(1)
    expect(of("import fs from 'node:fs'", 'packages/kontiki/src/cluster/disk/a.ts')).toEqual([])
    expect(of("import { a } from 'left-pad'")).toHaveLength(1)
    expect(of("const a = await import('left-pad')")).toHaveLength(1)
    expect(of("import { Command } from 'commander'", 'packages/server/src/a.ts')).toEqual([])
    expect(of("import { sim } from '@kontiki/testing'", 'packages/server/src/a.ts')).toHaveLength(1)
  })

  test('of another package are refused unless it exports them', () => {
    const path = 'packages/server/src/a.ts'
    expect(of("import { a } from 'kontiki/internal/consensus/raft/index.js'", path)).toEqual([])
    expect(of("import { a } from 'kontiki/internal/base/bytes.js'", path)).toEqual([])
    expect(of("import { a } from 'kontiki/log'", path)).toEqual([
      `${path}:1 the package does not export this: 'kontiki/log'`,
    ])
    expect(of("import { a } from 'kontiki/internal/consensus/raft/log.js'", path)).toEqual([
      expect.stringContaining('is imported through its index.ts'),
    ])
  })

  test('of a higher part, or of an entry, are refused', () => {
    const host = 'packages/kontiki/src/cluster/host/a.ts'
    const ofHost = (target: string) =>
      partViolations(code(`import type { A } from '${target}'`, host))
    expect(ofHost('../../consensus/raft/index.ts')).toEqual([])
    expect(ofHost('../member/index.ts')).toEqual([])
    expect(ofHost('../../store/machine/index.ts')).toEqual([
      `${host}:1 cluster imports only the parts below it: '../../store/machine/index.ts'`,
    ])
    expect(ofHost('../../index.ts')).toHaveLength(1)
    expect(partViolations(code('export {}', 'packages/kontiki/src/library/a.ts'))).toHaveLength(1)
  })

  test('are not passed on to other folders', () => {
    expect(reexportViolations(code("export { a } from './a.ts'", server))).toEqual([])
    expect(reexportViolations(code("export { a } from '../raft/index.ts'", server))).toHaveLength(1)
  })

  test('are accepted if they are correct', () => {
    expect(
      of("import { assert } from '../../base/assert.ts'\nimport { Log } from './log.ts'"),
    ).toEqual([])
    expect(of("import { Log } from '../raft/index.ts'", server)).toEqual([])
  })

  test('are refused in a circle of folders', () => {
    const raft = code("import '../replica/index.ts'")
    const index = code(
      "import '../raft/sample.ts'",
      'packages/kontiki/src/consensus/replica/index.ts',
    )
    expect(circleViolations([raft, index])).toHaveLength(2)
    expect(circleViolations([raft])).toEqual([])
    const inner = code("import '../sample.ts'", 'packages/kontiki/src/consensus/raft/inner/a.ts')
    const outer = code("import './inner/a.ts'")
    expect(circleViolations([inner, outer])).toHaveLength(2)
  })

  test('show which files no program reaches', () => {
    const files = [
      code("import './b.ts'", 'packages/kontiki/src/consensus/raft/a.ts'),
      code("import type { C } from './c.ts'", 'packages/kontiki/src/consensus/raft/b.ts'),
      code('export {}', 'packages/kontiki/src/consensus/raft/c.ts'),
      code("import './a.ts'", 'packages/kontiki/src/consensus/raft/d.ts'),
    ]
    expect(deadFileViolations(files, ['packages/kontiki/src/consensus/raft/a.ts'])).toEqual([
      'packages/kontiki/src/consensus/raft/d.ts:1 is reached from no program and no export',
    ])
    expect(deadFileViolations(files, ['packages/kontiki/src/consensus/raft/d.ts'])).toEqual([])
    expect(
      deadFileViolations(files, [
        'packages/kontiki/src/consensus/raft/d.ts',
        'packages/kontiki/src/consensus/raft/e.ts',
      ]),
    ).toHaveLength(1)
  })
})

describe('documents', () => {
  const of = (text: string, path = 'docs/sample.md') => linkViolations({ path, text }, readText)

  test('must not have dead links', () => {
    expect(of('a\n[x](nowhere.md)')).toEqual([
      'docs/sample.md:2 links to nowhere.md, which is not there',
    ])
    expect(
      of('[x](../package.json) [y](https://example.org/x) [z](../packages/kontiki/src/consensus)'),
    ).toEqual([])
    expect(of('`[x](nowhere.md)`')).toEqual([])
    expect(of('[x](decisions/0002-callbacks-at-the-ports.md#no-such-heading)')).toHaveLength(1)
  })

  test('must not name missing files', () => {
    const files = filesBelow('packages')
    const named = (text: string) => pathViolations({ path: 'docs/sample.md', text }, files)
    expect(named('see packages/kontiki/src/consensus/raft/nothing.ts')).toEqual([
      'docs/sample.md:1 names packages/kontiki/src/consensus/raft/nothing.ts, which is not there',
    ])
    expect(
      named(
        '`packages/kontiki/src/consensus/raft/log.ts`, `packages/kontiki/src/consensus/raft/`, ' +
          'packages/kontiki/src/consensus/raft/*.ts, dist/raft/x.js',
      ),
    ).toEqual([])
    expect(named('src/nothing/*.ts')).toHaveLength(1)
  })

  test('must not name missing headings, and neither must a message', () => {
    const named = (text: string) => pathViolations({ path: 'sample.ts', text }, [])
    expect(named("warn('see docs/README.md#guides.')")).toEqual([])
    expect(named("warn('see docs/README.md#nothing.')")).toEqual([
      'sample.ts:1 names docs/README.md#nothing, which is not there',
    ])
  })
})

test('a cited rule must be defined', () => {
  const document = { path: 'a.md', text: 'one vote a term (R5)\nR5, R99 and §3.4, not CR7' }
  expect(ruleViolations(document, new Set(['R5']))).toEqual([
    'a.md:2 cites R99, which course/rules.md lacks',
  ])
})
