/** Finds the highest rate that a system sustains, in few steps. */

const stepCount = 9

/** The search takes further steps until one fails after the best, up to this number. */
const stepCountMax = 14

/**
 * Raises the rate after a step that passes, and lowers it after one that fails. The change shrinks
 * at each reversal, down to 4 %. Unlike a bisection, the search can climb above a rate that has
 * failed by chance. Returns the highest rate that has passed, or 0.
 */
export async function findHighestRate(
  firstRate: number,
  passes: (rate: number) => Promise<boolean>,
): Promise<number> {
  const results: boolean[] = []
  let isBracketed = false
  let rate = Math.ceil(firstRate)
  let factor = 1.4
  let highest = 0
  while (results.length < (isBracketed ? stepCount : stepCountMax)) {
    const hasPassed = await passes(rate)
    isBracketed = hasPassed ? rate <= highest : highest > 0
    if (hasPassed) highest = Math.max(highest, rate)
    if (results.at(-1) === !hasPassed) factor = Math.max(1.04, Math.sqrt(factor))
    results.push(hasPassed)
    rate = Math.ceil(hasPassed ? rate * factor : rate / factor)
  }
  return highest
}
