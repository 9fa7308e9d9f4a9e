/** The lines and the bar of long work, in simulated time. */
import { expect, test } from 'vitest'
import { Progress } from '../../src/service/progress.ts'

function observed(isTTY: boolean, columns = 80) {
  const seen = { nowMs: 0, slow: 0, lines: [] as string[], drawn: [] as string[] }
  const log = { write: (_: string, __: string, line: string) => void seen.lines.push(line) }
  const write = (text: string | Uint8Array): boolean => seen.drawn.push(`${text}`) > 0
  const settings = { onSlow: () => seen.slow++, terminal: { isTTY, columns, write } }
  return { seen, progress: new Progress(log, { ...settings, now: () => seen.nowMs }) }
}

test('work of less than a second shows nothing', () => {
  const { seen, progress } = observed(true)
  for (; seen.nowMs < 1000; seen.nowMs++) progress.report('loading', seen.nowMs, 1000)
  progress.end()
  expect(seen).toMatchObject({ slow: 0, lines: [], drawn: [] })
})

test('the log has a line for each step, and one every five seconds', () => {
  const { seen, progress } = observed(false)
  for (; seen.nowMs < 10_000; seen.nowMs++) progress.report('loading', seen.nowMs, 10_000)
  progress.report('writing', 2048, 1024)
  const lines = ['loading: 10% of 9.8 KiB', 'loading: 60% of 9.8 KiB', 'writing: 100% of 1.0 KiB']
  expect(seen).toMatchObject({ slow: 1, lines, drawn: [] })
})

test('a terminal shows a bar that fits into its line, until the work ends', () => {
  const { seen, progress } = observed(true, 45)
  seen.nowMs = 1000
  progress.report('loading the snapshot', 256, 1024)
  expect(seen.drawn.at(-1)).toBe('[#####---------------] 25% of 1.0 KiB, loadi\x1b[K\r')
  progress.end()
  expect(seen.drawn.at(-1)).toBe('\x1b[K\r')
})
