/**
 * Fails a test during which an assertion has failed, even if its error was caught. This applies to
 * the tests of calls that programs make. Many tests of the lower layers provoke assertions.
 */
import { onFailedAssertion } from 'kontiki/internal/base/assert.js'
import { aroundEach, expect } from 'vitest'

const testsOfCalls = /[/\\](sqlite[/\\]test|test[/\\](store|subscribers|degraded|overload))[/\\]/

if (testsOfCalls.test(expect.getState().testPath ?? '')) {
  aroundEach(async (runTest) => {
    const failed: Error[] = []
    const stopListening = onFailedAssertion((error) => failed.push(error))
    await runTest().finally(stopListening)
    if (failed.length > 0) throw failed[0]
  })
}
