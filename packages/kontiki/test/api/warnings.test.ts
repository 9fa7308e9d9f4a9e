/** Process warnings, whose texts can contain a user's input. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { warnOfError, warnOnce } from '../../src/api/settings/index.ts'

test('a warning has no control characters, and any other error is passed on as it is', () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => emitWarning.mockRestore())
  const [raw, escaped] = ['\u001b[2J\nforged', '\\u001b[2J\\u000aforged']
  const plain = new TypeError('plain')
  warnOnce('KONTIKI_TEST', raw)
  for (const error of [raw, Object.assign(new TypeError(raw), { code: 'E' }), plain])
    warnOfError(error)
  expect(emitWarning.mock.calls).toEqual([
    [escaped, { type: 'KontikiWarning', code: 'KONTIKI_TEST' }],
    [escaped, undefined],
    [escaped, { type: 'TypeError', code: 'E' }],
    [plain],
  ])
})
