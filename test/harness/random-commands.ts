/** Random commands, which do the same on any state that a program cannot tell from another. */
import { Random } from 'kontiki/internal/base/random.js'

// biome-ignore lint/suspicious/noExplicitAny: the commands use objects of any shape.
type Any = any

export function initialState(): object {
  const shared = { n: 4 }
  const rows = (length: number) => Array.from({ length }, (_, n) => ({ n }))
  return {
    map: new Map<unknown, unknown>([
      ['a', { n: 1 }],
      ['b', shared],
      [shared, [1, 2]],
    ]),
    set: new Set<unknown>(['a', 'b', shared]),
    list: [...rows(9), shared],
    numbers: [0, 0, 0, 1, 0, 0, 2, 0],
    table: { a: { n: 1 }, 7: shared, b: Object.freeze({ n: 3, inner: { n: 5 } }) },
    at: new Date(1234),
    bytes: Uint8Array.of(1, 2, 3),
  }
}

const keys = ['a', 'b', 'c', '3', '7', 'n']

/** Returns a command whose result lists what it has seen. With `mayThrow`, it may throw. */
export function randomCommand(seed: string, mayThrow: boolean): (state: Any) => string {
  return (state) => {
    const random = new Random(seed)
    const seen: unknown[] = []
    for (let count = random.integer(1, 8); count > 0; count--) {
      const tools = toolsFor(state, random)
      const target = tools.reached()
      try {
        seen.push(tools.describe(random.pick(stepsFor(target))(target, tools)))
      } catch (error) {
        // A frozen object refuses changes, with another message than its view.
        seen.push((error as Error).name)
      }
    }
    if (random.chance(0.25) && mayThrow) throw new EvalError('refused')
    return seen.join()
  }
}

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null

function childrenOf(value: Any): unknown[] {
  if (ArrayBuffer.isView(value)) return []
  const items = value instanceof Map || value instanceof Set ? [...value.entries()].flat() : []
  return [...items, ...Object.values(value)].filter(isObject)
}

function toolsFor(state: object, random: Random) {
  const reached = (): Any => {
    let value = state
    for (let depth = random.pick([0, 1, 1, 1, 1, 2, 2, 3]); depth > 0; depth--) {
      const children = childrenOf(value)
      if (children.length > 0) value = random.pick(children) as object
    }
    return value
  }
  const number = () => random.integer(-1, 5)
  const key = () => random.pick(keys)
  const makers = [
    ...[number, number, key, reached, reached, () => undefined, () => ({ n: number() })],
    ...[() => ({ n: number(), other: reached() }), () => [number(), reached(), number()]],
    ...[() => new Map([[key(), reached()]]), () => new Set([reached(), key()])],
    ...[() => Object.freeze([reached()]), () => new Date(number()), () => Buffer.of(number())],
  ]
  const describe = (value: Any, depth = 2): string => {
    if (!isObject(value)) return String(value)
    if (value instanceof Date) return `date ${+new Date(value)}`
    if (ArrayBuffer.isView(value))
      return `${value.constructor.name} ${(value as Uint8Array).join()}`
    if (depth === 0) return value === state ? 'state' : 'object'
    const items = value instanceof Map || value instanceof Set ? [...value.entries()].flat() : []
    const parts = [...items, ...Object.entries(value).flat()].map((one) => describe(one, depth - 1))
    return `${(value as Any).size ?? (value as Any).length}{${parts}}`
  }
  return { reached, number, key, describe, value: () => random.pick<() => unknown>(makers)() }
}

type Step = (target: Any, tools: ReturnType<typeof toolsFor>) => unknown

const anySteps: Step[] = [
  (target, { key, value }) => (target[key()] = value()),
  (target, { key }) => delete target[key()],
  (target, { key }) => [key() in target, Object.hasOwn(target, key()), Object.isFrozen(target)],
  (target, { reached }) => target === reached(),
]

const rareSteps: Step[] = [
  (target) => Object.freeze(target),
  (target) => Object.seal(target),
  (target) => Object.preventExtensions(target),
  (target, { value }) => Object.defineProperty(target, 'c', { value: value(), writable: true }),
]

const objectSteps: Step[] = [
  (target, { key, value }) => (target[key()] = value()),
  (target, { key, value }) => Object.assign(target, { [key()]: value() }),
  (target, { key, value }) => (target.table = { ...target.table, [key()]: value() }),
  (target) => (target.list = target.list?.filter?.((one: Any) => one?.n !== 3) ?? []),
  (target) => (target.map = new Map([...(target.map ?? [])].reverse())),
  (target) => (target.n = typeof target.n === 'number' ? target.n + 1 : 0),
  (target) => Reflect.ownKeys(target),
]

const rank = (value: Any): number => (typeof value === 'number' ? value : Number(isObject(value)))

const arraySteps: Step[] = [
  (list, { value }) => list.push(value(), value()),
  (list, { value }) => list.push(value()),
  (list) => list.shift(),
  (list) => list.pop(),
  (list, { value }) => list.unshift(value()),
  (list, { number, value }) => list.splice(number(), number(), value()),
  (list, { number }) => list.splice(number(), 1),
  (list, { number }) => list.splice(number() + 4),
  (list, { number, value }) => (list[2 * number() + 2] = value()),
  (list, { number }) => delete list[number()],
  (list, { number }) => (list.length = number() + 5),
  (list) => list.sort((one: unknown, other: unknown) => rank(one) - rank(other)),
  (list) => list.reverse(),
  (list, { number }) => list.copyWithin(number(), number()),
  (list, { value }) => Array.prototype.push.call(list, value()),
  (list, { value }) => [list.indexOf(value()), list.includes(undefined), [...list], list.slice(1)],
  (list) => [list.map(rank), list.filter(isObject), list.find(isObject), list.findIndex(isObject)],
  (list) => [list.some(isObject), list.every(isObject), list.reduce((sum: number) => sum + 1, 0)],
  (list) => list.forEach((one: unknown, at: number) => void (one === 0 && list.splice(at, 1))),
]

const collectionSteps: Step[] = [
  (all, { key, value }) => all.set?.(key(), value()) ?? all.add(key()),
  (all, { value }) => all.set?.(value(), value()) ?? all.add(value()),
  (all, { key }) => all.delete(key()),
  (all, { reached }) => [all.has(reached()), all.delete(reached())],
  (all, { key }) => [all.get?.(key()), all.size, [...all.keys()], [...all.values()]],
  (all, { number }) => number() === 0 && all.clear(),
  (all, { number }) => {
    const visited: unknown[] = []
    for (const [key, value] of all.entries()) {
      if (visited.push(key) > 8 || number() > 1) continue
      all.delete(key)
      if (number() > 1) all.set?.(key, value) ?? all.add(key)
    }
    return visited
  },
]

function stepsFor(target: object): Step[] {
  if (ArrayBuffer.isView(target)) return [(bytes, { number }) => bytes.fill(number(), number())]
  let own = objectSteps
  if (Array.isArray(target)) own = arraySteps
  else if (target instanceof Map || target instanceof Set) own = collectionSteps
  else if (target instanceof Date) own = [(date, { number }) => date.setUTCSeconds(number())]
  const usual = [...own, ...own, ...anySteps]
  return [...usual, ...usual, ...usual, ...rareSteps]
}
