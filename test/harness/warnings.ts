/** Collects the warnings of the process during a test, instead of printing them. */
import { onTestFinished, vi } from 'vitest'

export function collectWarnings(): string[] {
  const warnings: string[] = []
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation((warning) => {
    warnings.push(typeof warning === 'string' ? warning : warning.message)
  })
  onTestFinished(() => spy.mockRestore())
  return warnings
}
