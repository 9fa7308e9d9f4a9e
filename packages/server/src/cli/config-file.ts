/**
 * `--config`: the options of a command in a YAML file. The names and the checks are those of the
 * command line, so a new option needs no change here.
 */
import { type Command, InvalidArgumentError, type Option } from 'commander'
import { nearestName } from 'kontiki/internal/base/options.js'
import { parseSwitch } from 'kontiki/internal/base/quantities.js'
import { readTextFile } from 'kontiki/internal/cluster/disk/index.js'
import { isMap, isScalar, isSeq, LineCounter, type ParsedNode, parseDocument } from 'yaml'
import { encodingProblem, variableOf } from './arguments.ts'
import { systemReason } from './errors.ts'

interface ConfigEntry {
  /** Where the entry is, as `file:line`. */
  readonly place: string
  readonly name: string
  readonly node: ParsedNode | null
}

/**
 * Sets the options that neither the command line nor the environment has set. Throws an error with
 * file and line if any entry is invalid.
 */
export function applyConfigFile(command: Command, path: string): void {
  const options = command.options.filter((option) => option.name() !== 'config')
  for (const { place, name, node } of entriesIn(path)) {
    const option = options.find((one) => one.name() === name)
    if (option === undefined) {
      throw new Error(`${place}: unknown option '${name}'; ${hintFor(name, options)}`)
    }
    try {
      const value = optionValue(option, node)
      if (value === undefined || isOptionSet(command, option)) continue
      command.setOptionValueWithSource(option.attributeName(), value, place)
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      throw new Error(`${place}: ${name} is invalid. ${error.message}`)
    }
  }
}

function isOptionSet(command: Command, option: Option): boolean {
  // The environment can also turn a switch off.
  if (option.isBoolean() && variableOf(option.name()) in process.env) return true
  return (command.getOptionValueSource(option.attributeName()) ?? 'default') !== 'default'
}

function hintFor(name: string, options: readonly Option[]): string {
  const letters = (text: string): string => text.toLowerCase().replace(/[-_]/g, '')
  if (/second(auth|sql)?token$/.test(letters(name)))
    return 'set the environment variable KONTIKI_SECOND_AUTH_TOKEN'
  if (/(auth|sql)token$/.test(letters(name)))
    return 'set the environment variable KONTIKI_AUTH_TOKEN'
  const similar = options.find((option) => letters(option.name()) === letters(name))
  if (similar !== undefined) return `write ${similar.name()}`
  const nearest = nearestName(
    name,
    options.map((option) => option.name()),
  )
  return nearest === null ? '--help lists the options' : `the nearest is ${nearest}`
}

/** Advice for common YAML errors, by error code. */
const yamlErrorAdvice: Readonly<Record<string, string>> = {
  BAD_DQ_ESCAPE: 'put a path with backslashes in single quotes',
  BAD_SCALAR_START: 'variables are not expanded, and such a value needs quotes',
  MISSING_CHAR: 'check the quotes, and the space after each colon',
}

function entriesIn(path: string): ConfigEntry[] {
  let text: string
  try {
    text = readTextFile(path)
  } catch (error) {
    throw new Error(`cannot read --config ${path}: ${systemReason(error)}`)
  }
  const lineCounter = new LineCounter()
  const placeOf = (offset: number): string => `${path}:${lineCounter.linePos(offset).line}`
  // In this schema all values are text, so that the name 007 does not become the number 7.
  const document = parseDocument(text, { schema: 'failsafe', prettyErrors: false, lineCounter })
  const [problem] = [...document.errors, ...document.warnings]
  if (problem !== undefined) {
    const reason = problem.code === 'MULTIPLE_DOCS' ? 'use only one document' : problem.message
    const remedy = /[\u00a0\u202f]/.test(text)
      ? 'the file has no-break spaces, which YAML does not count as spaces'
      : yamlErrorAdvice[problem.code]
    const advice = remedy === undefined ? '' : `; ${remedy}`
    throw new Error(`${placeOf(problem.pos[0])}: invalid YAML: ${reason}${advice}`)
  }
  const { contents } = document
  if (contents === null) return []
  if (!isMap(contents)) {
    throw new Error(`${placeOf(contents.range[0])}: the file must have lines such as 'id: a'`)
  }
  return contents.items.map(({ key, value }) => {
    return { place: placeOf(key.range[0]), name: String(key), node: value }
  })
}

/** Parses the value of an option. Returns undefined if the option is turned off. */
function optionValue(option: Option, node: ParsedNode | null): unknown {
  const isList = /<list>|\.\.\.>/.test(option.flags)
  const text = isList ? listText(node) : scalarText(node)
  if (!option.required) {
    const isOn = parseSwitch(text)
    if (isOn !== null) return isOn ? (option.presetArg ?? true) : undefined
    if (!option.optional) throw new InvalidArgumentError('It must be true or false.')
  }
  return option.parseArg === undefined ? text : option.parseArg(text, undefined)
}

/** Returns a list or a map as on the command line: `a,b` or `a=1,b=2`. */
function listText(node: ParsedNode | null): string {
  if (!isSeq(node) && !isMap(node)) return scalarText(node)
  if (node.items.length === 0) throw new InvalidArgumentError('It must not be empty.')
  if (isSeq(node)) return node.items.map(itemText).join(',')
  return node.items.map(({ key, value }) => `${scalarText(key)}=${scalarText(value)}`).join(',')
}

/** Returns a list item as text. The item may be a map with one entry: `- a: 1`. */
function itemText(node: ParsedNode): string {
  return isMap(node) && node.items.length === 1 ? listText(node) : scalarText(node)
}

function scalarText(node: unknown): string {
  if (!isScalar(node)) throw new InvalidArgumentError('It must not be a list, a map or an alias.')
  const text = String(node.value ?? '')
  const problem = encodingProblem(text)
  if (problem !== null) throw new InvalidArgumentError(problem)
  if (text !== '' && !(node.type === 'PLAIN' && ['~', 'null'].includes(text))) return text
  throw new InvalidArgumentError('It must not be empty.')
}
