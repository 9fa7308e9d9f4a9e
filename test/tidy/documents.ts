/** Rules for documents: every link and every path in them must exist. */
import { posix } from 'node:path'
import { exists, filesBelow, readText, type Violation } from './tree.ts'

export interface Document {
  readonly path: string
  readonly text: string
}

function linesOf(text: string): [line: string, number: number][] {
  return text.split('\n').map((line, i) => [line, i + 1])
}

/** GitHub's name for a heading. */
function anchorOf(heading: string): string {
  const words = heading.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, '')
  return words.trim().replace(/\s/g, '-')
}

function anchorsOf(text: string): Set<string> {
  return new Set([...text.matchAll(/^#+ (.*)$/gm)].map((match) => anchorOf(match[1] as string)))
}

/** Relative links to missing files, and links to missing headings. */
export function linkViolations(
  { path, text }: Document,
  read: (path: string) => string,
  isFile: (path: string) => boolean = exists,
): Violation[] {
  const violations: Violation[] = []
  for (const [line, number] of linesOf(text)) {
    for (const match of line.replace(/`[^`]*`/g, '').matchAll(/\]\(([^)\s]+)[^)]*\)/g)) {
      const link = match[1] as string
      if (/^[a-z]+:/.test(link)) continue
      const [file = '', anchor = ''] = link.split('#')
      const target = file === '' ? path : posix.join(posix.dirname(path), file)
      if (!isFile(target)) violations.push(`${path}:${number} links to ${link}, which is not there`)
      else if (anchor !== '' && target.endsWith('.md') && !anchorsOf(read(target)).has(anchor)) {
        violations.push(`${path}:${number} links to ${link}, a heading that is not there`)
      }
    }
  }
  return violations
}

const folders = 'src|test|docs|course|bin|scripts|proto|packages|bench|examples'
const pathInText = new RegExp(`(?<![\\w./-])(?:${folders})/[\\w.*<>/-]*[\\w*/](#[\\w-]+)?`, 'g')

/**
 * Paths in documents and code, with their headings, that lead nowhere from the root or from the
 * file's own folder. `*` stands for any name.
 */
export function pathViolations({ path, text }: Document, files: readonly string[]): Violation[] {
  const violations: Violation[] = []
  for (const [line, number] of linesOf(text)) {
    for (const named of new Set(line.match(pathInText))) {
      if (/[<>]/.test(named) || named.includes('NNNN')) continue
      const [file = '', anchor] = named.split('#')
      const isFound = (one: string): boolean =>
        isThere(one.replace(/\/$/, ''), files) && hasHeading(one, anchor)
      if (![file, posix.join(posix.dirname(path), file)].some(isFound)) {
        violations.push(`${path}:${number} names ${named}, which is not there`)
      }
    }
  }
  return violations
}

function hasHeading(path: string, anchor: string | undefined): boolean {
  return anchor === undefined || !path.endsWith('.md') || anchorsOf(readText(path)).has(anchor)
}

function isThere(named: string, files: readonly string[]): boolean {
  if (!named.includes('*')) return exists(named)
  const source = named.replace(/\./g, '\\.').replace(/\*+/g, '[^/]*')
  const pattern = new RegExp(`^${source}(/|$)`)
  return files.some((file) => pattern.test(file))
}

/** Markdown at the root and in docs/. */
export function documentPaths(): string[] {
  return [...filesBelow('.').filter((path) => path.endsWith('.md'))]
}

/** Numbers of rules, such as R14, that course/rules.md does not define. */
export function ruleViolations(
  { path, text }: Document,
  defined: ReadonlySet<string>,
): Violation[] {
  return linesOf(text).flatMap(([line, number]) => {
    const cited = new Set(line.match(/(?<![\w\\'"])[ACR][1-9]\d?(?!\w)/g))
    const unknown = [...cited].filter((rule) => !defined.has(rule))
    return unknown.map((rule) => `${path}:${number} cites ${rule}, which course/rules.md lacks`)
  })
}
