/** Rules for single files of code: lengths, names, comments, and what each folder may use. */
import { basename } from 'node:path'
import ts from 'typescript'
import { folderOf, kindOf } from './folders.ts'
import type { Code, Violation } from './tree.ts'

export const functionLinesMax = 70
export const lineLengthMax = 100

export function lengthViolations(code: Code): Violation[] {
  const { path, lines } = code
  const violations: Violation[] = []
  for (const [i, line] of lines.entries()) {
    const { length } = line.length > lineLengthMax ? [...line] : line
    if (length > lineLengthMax) violations.push(`${path}:${i + 1} is ${length} characters long`)
  }
  return violations
}

const functionKinds = [
  ts.SyntaxKind.FunctionDeclaration,
  ts.SyntaxKind.FunctionExpression,
  ts.SyntaxKind.ArrowFunction,
  ts.SyntaxKind.MethodDeclaration,
  ts.SyntaxKind.Constructor,
  ts.SyntaxKind.GetAccessor,
  ts.SyntaxKind.SetAccessor,
]

export function functionViolations(code: Code): Violation[] {
  const violations: Violation[] = []
  for (const node of code.nodes(...functionKinds)) {
    if (!ts.isFunctionLike(node) || !('body' in node) || node.body === undefined) continue
    const lines = code.text.slice(node.getStart(code.parsed), node.end).split('\n').length
    if (lines > functionLinesMax) {
      violations.push(`${code.at(node)} is a function of ${lines} lines, over ${functionLinesMax}`)
    }
  }
  return violations
}

export function openingViolations({ path, text }: Code): Violation[] {
  const opening = text.replace(/^#!.*\n/, '')
  return /^(\/\*\*|\/\/)/.test(opening) ? [] : [`${path}:1 does not open with a comment`]
}

// Built from parts, or this file would violate the rule.
const leftover = new RegExp(`\\b(${'TO'}DO|${'FIX'}ME)\\b`)

export function leftoverViolations({ path, lines }: Pick<Code, 'path' | 'lines'>): Violation[] {
  return lines.flatMap((line, i) => {
    const found = leftover.exec(line)
    return found === null ? [] : [`${path}:${i + 1} says ${found[0]}: do it, or write it down`]
  })
}

const kebabCase = /^[a-z0-9]+(-[a-z0-9]+)*(\.[a-z0-9-]+)*$/
const emptyNames = /^(utils?|helpers?|common|misc|shared)\./

export function fileNameViolations(path: string): Violation[] {
  const violations: Violation[] = []
  for (const part of path.split('/')) {
    if (!kebabCase.test(part) && !['README.md', 'LICENSE'].includes(part))
      violations.push(`${path}:1 '${part}' is not in kebab-case`)
  }
  if (emptyNames.test(basename(path))) violations.push(`${path}:1 has a name that says nothing`)
  return violations
}

/** For classes, interfaces and types: no prefix that repeats the keyword, and no empty suffix. */
export function typeNameViolations(code: Code): Violation[] {
  if (!/\bI[A-Z][a-z]|Impl|Manager|Helper|Util/.test(code.text)) return []
  const violations: Violation[] = []
  const { ClassDeclaration, InterfaceDeclaration } = ts.SyntaxKind
  for (const node of code.nodes(ClassDeclaration, InterfaceDeclaration)) {
    const name = (node as ts.ClassDeclaration | ts.InterfaceDeclaration).name?.text ?? ''
    if (/^I[A-Z][a-z]/.test(name) || /(Impl|Manager|Helper|Util|Utils)$/.test(name)) {
      violations.push(`${code.at(node)} ${name}: a name with I, Impl, Manager, Helper or Utils`)
    }
  }
  return violations
}

export function defaultExportViolations(code: Code): Violation[] {
  if (!/\bexport\b/.test(code.text)) return []
  const violations: Violation[] = []
  const { ExportAssignment, DefaultKeyword, ExportSpecifier } = ts.SyntaxKind
  for (const node of code.nodes(ExportAssignment, DefaultKeyword, ExportSpecifier)) {
    const isDefault =
      (ts.isExportAssignment(node) && node.isExportEquals !== true) ||
      (node.kind === ts.SyntaxKind.DefaultKeyword && ts.canHaveModifiers(node.parent)) ||
      (ts.isExportSpecifier(node) && node.name.text === 'default')
    if (isDefault) violations.push(`${code.at(node)} exports a default: name it`)
  }
  return violations
}

/** Names that belong to a platform. */
const platform = [
  ...['Buffer', 'process', 'console', 'fetch', 'performance', 'globalThis', 'require', 'crypto'],
  ...['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask', 'TextEncoder', 'TextDecoder'],
]
const bannedOverPorts = new Set([...platform, 'Date'])
const bannedWherePure = new Set([...bannedOverPorts, 'Promise'])

/**
 * Checks that code uses only what its folder may use. Clock, randomness and platform come through
 * ports. Only programs print.
 */
export function bannedViolations(code: Code): Violation[] {
  // This file replaces the clock and the randomness of the platform by those of a log entry.
  if (code.path === 'packages/kontiki/src/base/entry-time.ts') return []
  const folder = folderOf(code.path)
  const kind = kindOf(folder)
  const isPure = kind === 'synchronous'
  if (kind === 'node')
    return code.path.startsWith('packages/kontiki/') ? consoleViolations(code) : []
  const banned = isPure ? bannedWherePure : bannedOverPorts
  const own = declaredIn(code)
  const violations: Violation[] = []
  const { Identifier, PropertyAccessExpression } = ts.SyntaxKind
  const { AsyncKeyword, AwaitKeyword, AwaitExpression } = ts.SyntaxKind
  const kinds = [Identifier, PropertyAccessExpression, AsyncKeyword, AwaitKeyword, AwaitExpression]
  for (const node of code.nodes(...kinds)) {
    const asynchronous =
      node.kind === ts.SyntaxKind.AsyncKeyword || node.kind === ts.SyntaxKind.AwaitKeyword
    if (isMathRandom(node)) violations.push(`${code.at(node)} ${folder} has no Math.random`)
    else if (
      ts.isIdentifier(node) &&
      banned.has(node.text) &&
      isFree(node) &&
      !own.has(node.text)
    ) {
      violations.push(`${code.at(node)} ${folder} has no ${node.text}`)
    } else if (isPure && (asynchronous || ts.isAwaitExpression(node))) {
      violations.push(`${code.at(node)} ${folder} is synchronous`)
    }
  }
  return violations
}

export function consoleViolations(code: Code): Violation[] {
  if (!code.text.includes('console') || declaredIn(code).has('console')) return []
  const violations: Violation[] = []
  for (const node of code.nodes(ts.SyntaxKind.Identifier)) {
    if (ts.isIdentifier(node) && node.text === 'console' && isFree(node)) {
      violations.push(`${code.at(node)} prints to the console`)
    }
  }
  return violations
}

/**
 * Test files share a process: a hook of a helper that registers at its import counts only for the
 * first. Vitest runs a setup file again for each test file.
 */
export function sharedHookViolations(code: Code): Violation[] {
  if (/\.(test|setup)\.ts$/.test(code.path)) return []
  return code.lines.flatMap((line, i) => {
    const isHook = /^(before|after)(Each|All)\(/.test(line)
    return isHook ? [`${code.path}:${i + 1} registers a hook when it is imported`] : []
  })
}

/** The names that a file declares. A declared `process` is not that of the platform. */
function declaredIn(code: Code): Set<string> {
  const names = new Set<string>()
  const { VariableDeclaration, Parameter, BindingElement } = ts.SyntaxKind
  for (const node of code.nodes(VariableDeclaration, Parameter, BindingElement)) {
    const declares =
      ts.isVariableDeclaration(node) || ts.isParameter(node) || ts.isBindingElement(node)
    if (declares && ts.isIdentifier(node.name)) names.add(node.name.text)
  }
  return names
}

function isMathRandom(node: ts.Node): boolean {
  return ts.isPropertyAccessExpression(node) && node.getText() === 'Math.random'
}

/** A name by itself, not a property or a key. */
function isFree(node: ts.Identifier): boolean {
  const { parent } = node
  if (ts.isPropertyAccessExpression(parent)) return parent.name !== node
  if (ts.isQualifiedName(parent)) return parent.right !== node
  const isKey =
    ts.isPropertyAssignment(parent) ||
    ts.isPropertySignature(parent) ||
    ts.isPropertyDeclaration(parent) ||
    ts.isMethodDeclaration(parent) ||
    ts.isMethodSignature(parent)
  return !(isKey && parent.name === node)
}

const suspended = new Set(['only', 'skip', 'todo', 'skipIf', 'runIf', 'fails'])
const runners = new Set(['test', 'it', 'describe', 'suite'])

/** Every test runs, always. */
export function suspendedTestViolations(code: Code): Violation[] {
  if (![...suspended].some((name) => code.text.includes(`.${name}`))) return []
  const violations: Violation[] = []
  for (const node of code.nodes(ts.SyntaxKind.PropertyAccessExpression)) {
    if (!ts.isPropertyAccessExpression(node) || !suspended.has(node.name.text)) continue
    const [runner = ''] = node.getText().split('.')
    if (runners.has(runner)) violations.push(`${code.at(node)} ${node.getText()}: every test runs`)
  }
  return violations
}

/** Programs in bin/ only load. */
export function programViolations(code: Code): Violation[] {
  if (!code.text.startsWith('#!')) return []
  const { length } = code.lines
  return length <= 6 ? [] : [`${code.path}:7 a program in bin/ has 6 lines, not ${length}`]
}
