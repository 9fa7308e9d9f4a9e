/** The lines of the server's log, and the list of their events. */
import { readFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { stripVTControlCharacters } from 'node:util'
import { expect, test, vi } from 'vitest'
import {
  type LogEvent,
  type LogFormat,
  type LogLevel,
  logEvents,
  ServerLog,
} from '../../src/service/log.ts'

/** Returns what the log writes for one warning. */
function written(
  format: LogFormat,
  { isTTY = false, level = 'info', line = 'full', event = 'warning' } = {},
): string {
  let text = ''
  const stream = { isTTY, on: () => {}, write: (more: string) => (text += more) }
  const spy = vi.spyOn(process, 'stderr', 'get').mockReturnValue(stream as never)
  new ServerLog(format, 'a', level as LogLevel).write('warn', event as LogEvent, line, {
    code: 'FULL',
  })
  spy.mockRestore()
  return text
}

test('JSON has the fields of pino, and those of the event', () => {
  const before = Date.now()
  const { time, ...others } = JSON.parse(written('json'))
  expect(time).toBeGreaterThanOrEqual(before)
  const source = { pid: process.pid, hostname: hostname(), server: 'a' }
  expect(others).toEqual({ level: 40, ...source, event: 'warning', code: 'FULL', msg: 'full' })
})

test('auto writes text only to a terminal', () => {
  const visible = stripVTControlCharacters(written('auto', { isTTY: true }))
  expect(visible).toMatch(/^\d{4}-\S+Z warn {2}full\n$/)
  expect(written('auto')).toMatch(/^\{"level":40,/)
})

test('lines below the level are omitted, except for the audit log and the page', () => {
  expect(written('text', { level: 'error', event: 'page' })).toContain('full')
  expect(written('text', { level: 'warn' })).toContain('full')
  expect(written('text', { level: 'error' })).toBe('')
  expect(written('text', { level: 'error', event: 'auditLogin' })).toContain('full')
})

test('a text cannot begin another line, or control the terminal', () => {
  expect(written('text', { line: 'a\n b\rc\u001b[2J' })).toMatch(/ warn {2}a b c \[2J\n$/)
})

test('docs/reference/monitoring.md lists exactly the events that exist', () => {
  const text = readFileSync(
    new URL('../../../../docs/reference/monitoring.md', import.meta.url),
    'utf8',
  )
  const rows = [...text.matchAll(/^\| `([\w.]+)` \| (?:info|warn|error)\b/gm)]
  expect(rows.map(([, name]) => name).sort()).toEqual([...logEvents].sort())
})
