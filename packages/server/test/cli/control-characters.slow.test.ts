/** Users' text reaches no terminal or log with control characters. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { printLines } from '../../src/cli/output.ts'
import { ServerLog } from '../../src/service/log.ts'
import { Store } from '../store.ts'

const text = 'a\x1b[2J\r\x7f\u009b\u202e\u2066z'
const controls = /(?![\t\n])[\p{Cc}\p{Bidi_Control}]/u

test('commands escape keys and values, and JSON and raw values keep their content', async () => {
  const store = await Store.make(['a'])
  onTestFinished(() => store.remove())
  await store.startAll()
  const run = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = await store.run(args)
    expect(stdout + stderr, args.join(' ')).not.toMatch(controls)
    return stdout + stderr
  }
  await run('kv', 'put', text, text, '--timeout', '60s')
  expect((await store.run(['kv', 'get', text])).stdout).toBe(`${text}\n`)
  expect(JSON.parse(await run('kv', 'get', text, '--json'))).toMatchObject({ value: text })
  expect(await run('kv', 'list')).toContain('\\xc2\\x9b')
  expect(await run('kv', 'incr', text)).toContain('\\u009b')
  await store.kill('a')
  expect(await run('inspect', 'data-a', '--entries')).toContain('\\u202e')
  expect(await run('diff', 'data-a', text)).toContain('\\u202e')
})

function written(stream: NodeJS.WriteStream, action: () => void): string {
  const write = vi.spyOn(stream, 'write').mockReturnValue(true)
  action()
  const output = write.mock.calls.map(([part]) => part).join('')
  write.mockRestore()
  return output
}

test('the log escapes its lines and fields', () => {
  const lineIn = (format: 'text' | 'json'): string => {
    const log = new ServerLog(format, 'a')
    return written(process.stderr, () => log.write('warn', 'auditLogin', text, { user: text }))
  }
  expect(lineIn('text') + lineIn('json')).not.toMatch(controls)
  expect(JSON.parse(lineIn('json'))).toMatchObject({ user: text })
})

test('lines with colours cannot be forged or coloured by their text', () => {
  const output = written(process.stdout, () => {
    printLines((paint) => [paint('red', '!'), 'a\n\x1b[32mleader'])
  })
  expect(output).toBe('!\na\\u000a\\u001b[32mleader\n')
})
