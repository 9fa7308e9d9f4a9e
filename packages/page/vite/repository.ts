/**
 * Brings the repository's code and scenarios into the page.
 *
 * It puts mistakes into the code: a function that a mutant changes gets its wrong body
 * beside the right one. The wrong one runs if `globalThis.kontikiMistake` is the mutant's name. So
 * the page runs the real code with one changed rule, and needs only one copy of everything else.
 *
 * Two modules exist only in the page: `virtual:code` has the source of the functions that rules.ts
 * names, and the changes of the mutants; `virtual:scenarios` has the scenarios of the tests.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import type { Plugin } from 'vite'
// @ts-expect-error: a plain module without types
import { mutants } from '../../../test/rigs/mutants/list.mjs'
import { mistakes } from '../src/lessons/mistakes.ts'
import { rules } from '../src/lessons/rules.ts'
import type { Situation } from '../src/lessons/situations.ts'

interface Mutant {
  readonly name: string
  readonly file: string
  readonly replace: string
  readonly by: string
}

const root = join(import.meta.dirname, '../../..')

/** The mutants that the page uses, in the order of its mistakes. */
const chosen: readonly Mutant[] = mistakes.map(({ id }) => {
  const mutant = (mutants as readonly Mutant[]).find(({ name }) => name === id)
  if (mutant === undefined) throw new Error(`test/rigs/mutants has no mutant named ${id}`)
  return mutant
})

type Function = ts.FunctionDeclaration | ts.MethodDeclaration

/** All functions of a file and methods of its classes, without those inside of others. */
function functionsOf(source: ts.SourceFile): Function[] {
  const inClasses = source.statements.filter(ts.isClassDeclaration).flatMap(({ members }) => {
    return members.filter(ts.isMethodDeclaration)
  })
  return [...source.statements.filter(ts.isFunctionDeclaration), ...inClasses]
}

function parse(file: string, code: string): ts.SourceFile {
  return ts.createSourceFile(file, code, ts.ScriptTarget.Latest, true)
}

/** Adds the wrong body of each mutant at the beginning of the function that it changes. */
function withMistakes(file: string, code: string): string {
  const functions = functionsOf(parse(file, code))
  const insertions = chosen
    .filter((mutant) => mutant.file === file)
    .map(({ name, replace, by }) => {
      const at = code.indexOf(replace)
      const body = functions.find((one) => one.pos <= at && at + replace.length <= one.end)?.body
      if (at < 0 || body === undefined) throw new Error(`mutant ${name} changes no function`)
      const from = body.getStart() + 1
      const wrong = code.slice(from, at) + by + code.slice(at + replace.length, body.end - 1)
      return { at: from, text: `if (globalThis.kontikiMistake === '${name}') {${wrong}\nreturn }` }
    })
  let result = code
  for (const { at, text } of insertions.sort((a, b) => b.at - a.at)) {
    result = result.slice(0, at) + text + result.slice(at)
  }
  return result
}

/** Returns the source of a function. */
function sourceOf(file: string, name: string): string {
  const code = readFileSync(join(root, file), 'utf8')
  const found = functionsOf(parse(file, code)).find((one) => one.name?.getText() === name)
  if (found === undefined) throw new Error(`${file} has no function ${name}, which rules.ts names`)
  const text = code.slice(found.getStart(), found.end)
  return ts.isMethodDeclaration(found) ? text.replaceAll('\n  ', '\n') : text
}

function codeModule(): string {
  const functions = Object.entries(rules).map(([rule, { file, name }]) => {
    return [rule, sourceOf(file, name)]
  })
  const changes = chosen.map(({ name, ...change }) => [name, change])
  return (
    `export const functions = ${JSON.stringify(Object.fromEntries(functions))}\n` +
    `export const changes = ${JSON.stringify(Object.fromEntries(changes))}\n`
  )
}

/** Returns the scenario files as situations, without their recorded outputs. */
function scenariosModule(): string {
  const folder = join(root, 'test/scenarios')
  const files = readdirSync(folder).map((name) => ({
    name: name.replace(/\.txt$/, ''),
    text: readFileSync(join(folder, name), 'utf8'),
  }))
  const scenarios = files
    .filter(({ text }) => !/^protocol alpo$/m.test(text))
    .map(({ name, text }): Situation => {
      const [opening = ''] = text.split(/\n(?!#)/, 1)
      return {
        id: `test/${name}`,
        title: name.replaceAll('-', ' ').replace(/^./, (letter) => letter.toUpperCase()),
        about: opening.replace(/^# ?/gm, '').replaceAll('\n', ' '),
        question: '',
        answer: '',
        // The tests have this seed, unless the file has another one.
        script: text
          .replace(/^----.*\n(.+\n)*/gm, (output) => output.replace(/^(?!----).+\n/gm, ''))
          .replace(/^servers/m, 'seed "kontiki"\nservers'),
      }
    })
  return `export const scenarios = ${JSON.stringify(scenarios)}\n`
}

const modules = new Map([
  ['\0virtual:code', codeModule],
  ['\0virtual:scenarios', scenariosModule],
])

export function fromRepository(): Plugin {
  return {
    name: 'kontiki-repository',
    enforce: 'pre',
    transform(code, id) {
      const file = id.split('?')[0]?.slice(root.length + 1) ?? ''
      return chosen.some((mutant) => mutant.file === file) ? withMistakes(file, code) : null
    },
    resolveId: (id) => (modules.has(`\0${id}`) ? `\0${id}` : null),
    load: (id) => modules.get(id)?.() ?? null,
  }
}
