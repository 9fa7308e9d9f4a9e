/** For tests that cannot run on every operating system. */
import type { TestContext } from 'vitest'

/** Skips a test on other systems, and names the feature that it needs. */
export function requireLinux({ skip }: Pick<TestContext, 'skip'>, feature: string): void {
  skip(process.platform !== 'linux', `needs Linux for ${feature}`)
}
