/** `--config-file` of `kontiki-etcd`: etcd's file in YAML, as flags. */
import { existsSync } from 'node:fs'
import { readTextFile, userPath } from 'kontiki/internal/cluster/disk/index.js'
import { isMap, isNode, isScalar, LineCounter, parseDocument, YAMLError } from 'yaml'
import { encodingProblem } from '../cli/arguments.ts'
import { systemReason } from '../cli/errors.ts'
import { isInteger } from './flag-table.ts'
import { belongsTo } from './start.ts'
import { listOf } from './tls.ts'

interface FileFlag {
  readonly name: string
  readonly value: string
  /** `file:line`. */
  readonly place: string
  /** Whether the value is a map, which no flag accepts. */
  readonly isMap: boolean
}

/** The sections of the file, and the prefixes of their flags. */
const sections: ReadonlyMap<string, string> = new Map([
  ['client-transport-security', ''],
  ['peer-transport-security', 'peer-'],
  ['discovery-config', 'discovery-'],
  ['discovery-client', 'discovery-'],
])

/** Maps the keys in `sections` to their flags, where the two names differ. */
const flagOfKey: ReadonlyMap<string, string> = new Map([
  ['allowed-cn', 'client-cert-allowed-cn'],
  ['allowed-hostname', 'client-cert-allowed-hostname'],
  ['peer-allowed-cn', 'peer-cert-allowed-cn'],
  ['peer-allowed-hostname', 'peer-cert-allowed-hostname'],
])

/** Matches the flags for which a plain number in the file means nanoseconds. */
const durationFlagPattern = /(notify|keepalive)-interval$|-check-time$/

/** Returns the flags in a file's first document. As in etcd, the last duplicate wins. */
export function readEtcdFile(path: string): FileFlag[] {
  const lineCounter = new LineCounter()
  const { document, content } = load(path, lineCounter)
  // A file may have only comments.
  if (content === null) return []
  if (!(content instanceof Map) || !isMap(document.contents)) {
    throw new Error(`--config-file ${path} must have lines such as 'name: a'`)
  }
  const flagOf = (keys: string[], name: string, given: unknown): FileFlag[] => {
    if (given === null) return []
    const node = document.getIn(keys, true)
    const offset = isNode(node) ? node.range?.[0] : undefined
    const place = offset === undefined ? path : `${path}:${lineCounter.linePos(offset).line}`
    const written = isScalar(node) ? node.source : undefined
    const value = flagValueText(name, given, written, content)
    const problem = encodingProblem(value)
    if (problem !== null) throw new Error(`${place}: ${name} is invalid. ${problem}`)
    return [{ name: flagOfKey.get(name) ?? name, value, place, isMap: given instanceof Map }]
  }
  const flagsOf = (keys: string[], name: string, given: unknown): FileFlag[] => {
    const prefix = keys.length === 0 ? '' : sections.get(name)
    if (prefix === undefined || !(given instanceof Map)) return flagOf(keys, name, given)
    // As in etcd, names are case-insensitive.
    return [...given].flatMap(([key, one]) => {
      return flagsOf([...keys, key], `${prefix}${key}`.toLowerCase(), one)
    })
  }
  return flagsOf([], '', content)
}

function load(path: string, lineCounter: LineCounter) {
  try {
    const options = { lineCounter, merge: true, uniqueKeys: false, logLevel: 'error' } as const
    const document = parseDocument(readTextFile(path), options)
    const problem = document.errors.find(({ code }) => code !== 'MULTIPLE_DOCS')
    if (problem !== undefined) throw problem
    return { document, content: document.toJS({ mapAsMap: true }) as unknown }
  } catch (error) {
    const reason = error instanceof YAMLError ? error.message.split(':\n')[0] : systemReason(error)
    throw new Error(`cannot read --config-file ${path}: ${reason}`)
  }
}

/**
 * Converts a YAML value to command-line text. etcd reads `name: 01` as the number 1, and so uses
 * the name `1`. Here a name or directory stays as written, unless etcd's form is already in use.
 */
function flagValueText(
  name: string,
  value: unknown,
  written: string | undefined,
  file: ReadonlyMap<unknown, unknown>,
): string {
  const text = `${value}`
  if (typeof value === 'number' && durationFlagPattern.test(name)) return `${text}ns`
  if (typeof value === 'string' || written === undefined) return text
  // etcd's YAML parser reads `010` as octal, so keep the leading zero.
  if (isInteger(name) && /^0\d+$/.test(written)) return written
  if (name === 'data-dir') return existsSync(text) ? text : written
  if (name !== 'name') return text
  const members = listOf(`${file.get('initial-cluster') ?? ''}`)
  const isListed = members.some((member) => member.startsWith(`${text}=`))
  const dataDir = userPath(`${file.get('data-dir') || `${text}.etcd`}`)
  return isListed || belongsTo(dataDir, text) ? text : written
}
