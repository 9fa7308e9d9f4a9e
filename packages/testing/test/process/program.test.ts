/** Programs as child processes: how they are awaited, and how their end is reported. */
import { expect, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'

function node(code: string): Program {
  return new Program([process.execPath, '-e', code], { name: 'x' })
}

test('a server that does not start gives its reason', async () => {
  const program = node("console.error('raftserver: the port is in use'); process.exitCode = 1")
  await expect(program.listens()).rejects.toThrow('x did not start: the port is in use')
  expect(program.death).toBe('with status 1: the port is in use')
  await expect(new Program(['/no/program']).listens()).rejects.toThrow(/ENOENT/)
})

test('only an end that was not requested is a death', async () => {
  const [one, other] = [node('setInterval(() => {}, 1000)'), node('setInterval(() => {}, 1000)')]
  other.signal('SIGTERM')
  expect(await one.kill()).toMatchObject({ status: null, signal: 'SIGKILL' })
  expect(one.death).toBeNull()
  await other.ended
  expect(other.death).toBe('by SIGTERM')
})

test('a late answer is not taken for the answer to the next request', async () => {
  const program = node("process.stdin.once('data', () => console.log('first\\nsecond'))")
  const take = (): string | null => {
    const [line = '', ...rest] = program.stdout.split('\n')
    if (rest.length === 0) return null
    program.stdout = rest.join('\n')
    return line
  }
  await expect(program.find('an answer', take, 1)).rejects.toThrow(
    'x runs for 0.001 s, without an answer',
  )
  const next = program.find('an answer', take)
  program.type('go')
  expect(await next).toBe('second')
  await program.kill()
})
