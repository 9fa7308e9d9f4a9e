/**
 * How a program's process ends: by itself after everything is closed, and with the error of a
 * failed server if that has no listener.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type Ended, runNode } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'

const library = new URL('../../dist/index.js', import.meta.url).href

const failing = (listener: string): string => `
import { openServer } from '${library}'
const fail = () => fail()
const stateMachine = { apply: fail, query: () => 0, snapshot: () => [], restore: () => {} }
const servers = { a: '127.0.0.1:0' }
const server = await openServer({ id: 'a', servers, storage: 'memory', stateMachine })
server.on('role', ({ role }) => console.log(role))
${listener}
await server.propose({}).catch((error) => console.log(error.code))
setTimeout(() => console.log('still here'), 50)
`

const program = (addresses: string): string => `
import { openClient, openServer } from '${library}'
const machine = () => {
  let count = 0
  return {
    apply: () => ++count,
    query: () => count,
    snapshot: () => [],
    restore: () => {},
  }
}
const servers = '${addresses}'
const opened = await Promise.all(['a', 'b', 'c'].map((id) => {
  return openServer({ id, servers, storage: 'memory', stateMachine: machine() })
}))
const client = openClient({ servers, timeoutMs: 60000 })
console.log(await client.propose({}), await opened[1].propose({}))
const late = client.propose({}).catch((error) => error.code)
await client.close()
console.log(await late)
await Promise.all(opened.map((server) => server.close()))
console.log('closed')
`

test('a server that fails ends the process, unless its error has a listener', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-end-'))
  const runProgram = (text: string): Promise<Ended> => {
    const path = join(directory, 'program.mjs')
    writeFileSync(path, text)
    return runNode([path])
  }
  try {
    expect(await runProgram(failing(''))).toMatchObject({
      status: 1,
      stdout: expect.not.stringContaining('still here'),
      stderr: expect.stringContaining('ApplyError: the state machine'),
    })
    const { stdout } = await runProgram(failing("server.on('error', () => console.log('heard'))"))
    expect(stdout).toMatch(/stopped\nheard\nSERVER_FAILED\nstill here\n$/)
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
})

test('a closed client and closed servers let the process end', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-end-'))
  try {
    const [a, b, c] = await freePorts(3)
    const path = join(directory, 'program.mjs')
    writeFileSync(path, program(`a=127.0.0.1:${a},b=127.0.0.1:${b},c=127.0.0.1:${c}`))
    const { stdout, stderr } = await runNode([path])
    expect(stdout).toBe('1 2\nCLOSED\nclosed\n')
    expect(stderr).toBe('')
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
})
