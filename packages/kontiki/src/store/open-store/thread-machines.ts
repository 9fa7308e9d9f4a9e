/** How a member's thread gets the setting `machines`, whose functions cannot be sent to it. */

import { type MachineRecipe, machineRecipes } from '../../api/sharing/index.ts'
import { OptionError, plainText } from '../../base/options.ts'
import { checkMachines, memberMachine, type StoreMachines } from './machines.ts'

/** Where a thread finds the state machines. Plain data. */
export type MachineSource = ModuleSource | (readonly [name: string, MachineRecipe])[]

interface ModuleSource {
  /** The URL of a module that exports `machines`. */
  readonly module: string
  /** The main thread's features. Null in a takeover, as a deploy may have replaced the module. */
  readonly expected: readonly string[] | null
}

/** Describes the state machines for a thread. Throws if they need a module, and have none. */
export function sourceOf(
  thread: true | URL,
  machines: StoreMachines,
  isTakeover: boolean,
): MachineSource | undefined {
  if (thread !== true) {
    return { module: thread.href, expected: isTakeover ? null : featuresOf(machines) }
  }
  if (Object.keys(machines).length === 0) return undefined
  return Object.entries(machines).map(([name, machine]) => {
    const recipe = machineRecipes.get(machine)
    if (recipe !== undefined) return [name, recipe()]
    const problem = `must not be true with machines.${name}, which has functions`
    const remedy = 'pass new URL(import.meta.url) of a module that exports machines'
    throw new OptionError('thread', `${problem}: ${remedy}`)
  })
}

/** Lists the names, versions, commands and queries of state machines. */
const featuresOf = (machines: StoreMachines) => memberMachine(machines).features.known.names

const slowLoadMs = 10_000

const load = (module: string) => import(/* @vite-ignore */ /* webpackIgnore: true */ module)

export async function loadMachines(source: MachineSource): Promise<StoreMachines> {
  if (!Array.isArray(source)) return loadModule(source)
  const defined = source.map(async ([name, [module, define, settings]]) => {
    return [name, (await load(module))[define](settings)]
  })
  return Object.fromEntries(await Promise.all(defined))
}

async function loadModule({ module, expected }: ModuleSource): Promise<StoreMachines> {
  const refuse = (problem: string, cause?: unknown): never => {
    const detail = cause === undefined ? '' : ` (${plainText(cause)})`
    throw Object.assign(new OptionError('thread', `is ${module}, ${problem}${detail}`), { cause })
  }
  const warning = `openStore still waits for its thread to load ${module}: check top-level awaits`
  const timer = setTimeout(() => process.emitWarning(warning), slowLoadMs)
  const loaded = await load(module).catch((error) => {
    refuse('which the thread cannot load: name a file that Node runs, or compile it', error)
  })
  clearTimeout(timer)
  // Node does not detect all named exports of CommonJS.
  const machines = loaded.machines ?? loaded.default?.machines
  if (machines === undefined) refuse('which must export machines by that name')
  try {
    checkMachines(machines)
  } catch (error) {
    if ((error as OptionError).option === 'machines') refuse('whose export is invalid', error)
    refuse('which may have its own copy of kontiki: compile it, with kontiki as external', error)
  }
  if (expected === null) return machines
  const found = featuresOf(machines)
  const odd = [...expected, ...found].find((one) => expected.includes(one) !== found.includes(one))
  if (odd === undefined) return machines
  return refuse(`whose machines differ from the setting in ${odd}: pass that export as machines`)
}
