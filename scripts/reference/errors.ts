/**
 * Generates docs/reference/errors.md. The classes, their codes and the doc comments of both come
 * from the source. advice.ts adds what to do about each code, and must cover every code.
 */
import assert from 'node:assert/strict'
import type ts from 'typescript'
import { errorAdvice, processWarnings, serverWarnings } from './advice.ts'
import { sourceTextOf } from './files.ts'
import { code, oneLine, page, table, updateNote, withFirst } from './markdown.ts'
import {
  checker,
  descriptionOf,
  type Export,
  exported,
  isError,
  paragraphsOf,
  typeOf,
} from './sources.ts'

const opening = `Every error of Kontiki is a \`KontikiError\`. Decide by its \`code\`, because
messages can change. Its \`outcome\` says whether a failed write was applied, and so whether you
can repeat the write: see [guarantees](../guide/guarantees.md#when-a-call-fails).`

const aboutProcessWarnings = `These mistakes do not stop a program. Each causes one
[process warning](https://nodejs.org/api/process.html#event-warning), which Node prints to
standard error.`

const aboutServerWarnings = `A server emits these as its event \`warning\`.
[Monitoring](../operations/monitoring.md#logging-and-warnings) shows how to log them.`

/** The classes that most programs meet come first. The others follow by name. */
const first = ['KontikiError', 'StoreError', 'SqlError']

/** The codes that programs usually handle, with what they do. A key can have several codes. */
const usualCodes: Readonly<Record<string, string>> = {
  'TIMEOUT OVERLOADED NOT_ACTIVE': 'Try again later, if `outcome` permits it.',
  'DISK_FULL noSpace': 'Try again when there is space. Reads still work.',
  'CLOSED ABORTED': 'Stop the work: your program has closed the store, or aborted the call.',
  REFUSED: 'Correct the input.',
  CONFLICT: 'Run the SQL transaction again.',
  LOCK_LOST: 'Check what the action has changed.',
}

const sourceText = ['kontiki', 'sqlite', 'server', 'testing'].map(sourceTextOf).join('\n')

/** Returns the first group of each match in the source. */
function codesIn(pattern: RegExp): string[] {
  return [...new Set([...sourceText.matchAll(pattern)].map(([, name]) => name as string))]
}

/** Returns the codes that the type of a class's `code` permits; none if it is any string. */
function declaredCodes(one: Export): string[] {
  const [declaration] = one.symbol.declarations as [ts.ClassDeclaration]
  const usual = declaration.typeParameters?.[0]?.default
  const type = usual
    ? checker.getTypeFromTypeNode(usual)
    : checker.getTypeOfSymbol(typeOf(one).getProperty('code') as ts.Symbol)
  const parts = type.isUnion() ? type.types : [type]
  return parts.flatMap((part) => (part.isStringLiteral() ? [part.value] : []))
}

/** Returns the doc comment in front of a code in a union, in the file of the code's class. */
function commentOfCode(one: Export, name: string): string {
  const { text } = (one.symbol.valueDeclaration as ts.Node).getSourceFile()
  const comment = new RegExp(`(/\\*\\*(?:(?!\\*/).)*\\*/)\\s*\\| '${name}'`, 's').exec(text)
  return paragraphsOf(comment?.[1] ?? '').join(' ')
}

/** Checks that the advice covers all `needed` codes, and has no code that the source lacks. */
function checkAdvice(subject: string, advice: object, needed: readonly string[]): void {
  const covered = Object.keys(advice).flatMap((key) => key.split(' '))
  const missing = needed.filter((name) => !covered.includes(name))
  const unused = covered.filter((name) => !sourceText.includes(name.replace('KONTIKI_', '')))
  assert(missing.length === 0, `add ${missing.join(', ')} to advice.ts, for ${subject}`)
  assert(unused.length === 0, `remove ${unused.join(', ')} from advice.ts, for ${subject}`)
}

/** Returns the first cell of a row. A key of the advice can have several codes. */
function codesCell(key: string): string {
  return key.split(' ').map(code).join(', ')
}

function describe(one: Export): string[] {
  const advice = errorAdvice[one.name]
  assert(advice !== undefined, `add the class ${one.name} to advice.ts`)
  const thrown = codesIn(new RegExp(`new ${one.name}\\(\\s*'(?!SQLITE_)([A-Z_]+)',`, 'g'))
  checkAdvice(one.name, advice, [...new Set([...declaredCodes(one), ...thrown])])
  const rows = Object.entries(advice).map(([key, text]) => [
    codesCell(key),
    `${commentOfCode(one, key)} ${text}`.trim(),
  ])
  const [meaning = ''] = descriptionOf(one.symbol)
  const entry = one.entry === 'kontiki' ? '' : ` Import the class from ${code(one.entry)}.`
  const [only] = rows
  if (rows.length === 1 && only !== undefined) {
    return [`### ${one.name}`, oneLine(`Code ${only[0]}. ${meaning} ${only[1]} ${entry}`)]
  }
  // The table explains the codes, so the class's own sentences about one are left out.
  const general = meaning.replace(/ (The code )?`\w+` (means|says|is the reason)[^.]*\./g, '')
  return [`### ${one.name}`, general + entry, table(['code', 'cause and remedy'], rows)]
}

function warningTable(subject: string, advice: Record<string, string>, calls: RegExp): string {
  checkAdvice(subject, advice, codesIn(calls))
  const rows = Object.entries(advice).map(([key, text]) => [codesCell(key), text])
  return table(['code', 'cause and remedy'], rows)
}

function usualTable(): string {
  const described = Object.values(errorAdvice).flatMap(Object.keys)
  for (const name of Object.keys(usualCodes).flatMap((key) => key.split(' '))) {
    assert(described.includes(name), `advice.ts lacks the usual code ${name}`)
  }
  const rows = Object.entries(usualCodes).map(([key, text]) => [codesCell(key), text])
  return table(['code', 'usual reaction'], rows)
}

export function errorsPage(): string {
  const classes = withFirst(first, exported.filter(isError))
  return page('Errors and warnings', [
    updateNote,
    opening,
    '## Usual codes',
    usualTable(),
    '## Errors',
    ...classes.flatMap(describe),
    '## Process warnings',
    aboutProcessWarnings,
    warningTable('the process', processWarnings, /\bwarn\w*(?:\?\.)?\(\s*'(KONTIKI_\w+)'/g),
    '## Warnings of a server',
    aboutServerWarnings,
    warningTable('a server', serverWarnings, /\.warn\(\s*'([A-Z_]+)'/g),
  ])
}
