/**
 * Fixed limits that the simulator can shrink. Its data is small, so the code for pages, chunks and
 * trimming would otherwise never run. Nothing else may change a limit: some are part of a format.
 */

/** Returns a limit. Never keep the result in a variable of a module. */
export type Limit = () => number

/** The small value of each limit, by its name. */
export const smallLimits: Map<string, number> = new Map()

/** During a simulation, `find` returns the value of a limit that is shrunk for the calling code. */
export const shrunkLimits: { find: ((name: string) => number | undefined) | null } = { find: null }

export function defineLimit(name: string, value: number, small: number): Limit {
  smallLimits.set(name, small)
  return () => shrunkLimits.find?.(name) ?? value
}
