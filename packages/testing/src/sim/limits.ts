/** Shrinks the fixed limits of the library (`defineLimit`) during a synchronous run. */
import { shrunkLimits, smallLimits } from 'kontiki/internal/base/limits.js'
import { Random } from 'kontiki/internal/base/random.js'

/** Returns the limits that a seed shrinks, with their values. One seed in three shrinks none. */
export function drawLimits(seed: number): Map<string, number> {
  const chance = new Random(`limits ${seed}`).pick([0, 0.5, 0.9])
  return new Map([...smallLimits].filter(([name]) => new Random(`${name} ${seed}`).chance(chance)))
}

/** Runs an action with these limits; null selects the real ones. */
export function withLimits<T>(limits: ReadonlyMap<string, number> | null, action: () => T): T {
  const { find } = shrunkLimits
  shrunkLimits.find = (name) => limits?.get(name)
  try {
    return action()
  } finally {
    shrunkLimits.find = find
  }
}
