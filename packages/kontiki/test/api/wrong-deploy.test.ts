/** Deploys of programs with the usual mistakes, on real servers. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { defineMachine, openAdmin, openServer, openStore } from '../../src/index.ts'

type State = { names: string[]; seen?: Set<string> }

const program = (version: number, remember: (state: State, name: string) => unknown) => {
  return defineMachine({
    version,
    state: (): State => (version < 2 ? { names: [] } : { names: [], seen: new Set() }),
    commands: {
      join(state, name: string) {
        remember(state, name)
        state.names.push(name)
      },
    },
    queries: { names: (state) => state.names },
  })
}

test('a command that forgets to check the version stops the new member, and only it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-deploy-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const ports = await freePorts(3)
  const servers = Object.fromEntries(ports.map((port, i) => ['abc'[i], `127.0.0.1:${port}`]))
  const open = async (id: string, party = program(1, () => {})) => {
    const place = { id, servers, dataDir: join(folder, id), bootstrap: true }
    const store = await openStore({ ...place, timeoutMs: 60_000, machines: { party } })
    onTestFinished(() => store.close())
    return store
  }
  const [a, b] = await Promise.all([open('a'), open('b'), open('c')])
  await b.machines.party.commands.join('Ada')
  await a.close()

  const warnings = collectWarnings()
  const wrong = program(2, (state, name) => (state.seen as Set<string>).add(name))
  const errors: Error[] = []
  ;(await open('a', wrong)).server.on('error', (error) => errors.push(error))
  await waitFor('the new member stops', async () => (await b.put('k', 1)) && errors.length > 0)
  // If the member has closed before it had the command, only the others can contradict it.
  expect(errors).toMatchObject([{ code: expect.stringMatching(/^(REPLAY_CHANGED|DIVERGED)$/) }])
  expect(b.server.status().commitIndex).toBeLessThan(1024)
  expect(warnings.join()).toContain('the state machine threw at entry')
  expect(await b.machines.party.queries.names()).toEqual(['Ada'])
})

test('a restore that refills the one state object of its program loses nothing', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-deploy-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const open = (version: number) => {
    const seats: number[] = []
    const machine = defineMachine({
      version,
      state: () => seats,
      commands: { take: (state, seat: number) => state.push(seat) },
      snapshot: (state) => [Uint8Array.from(state)],
      restore(chunks) {
        seats.splice(0, seats.length, ...Buffer.concat([...chunks]))
        return seats
      },
    })
    return openServer({ dataDir, machine, timeoutMs: 60_000 })
  }
  for (const [taken, version] of [1, 1, 2, 2].entries()) {
    const server = await open(version)
    onTestFinished(() => server.close())
    await waitFor('the version', () => server.status().features?.active?.version === version)
    expect(await server.commands.take(7)).toBe(taken + 1)
    const admin = openAdmin({ dataDir })
    await admin.takeSnapshot(server.address, { timeoutMs: 60_000 }).finally(() => admin.close())
    await server.close()
  }
})
