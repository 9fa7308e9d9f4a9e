/** Three processes of adapters/instance.mts, each with a real Socket.IO client. */
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { io as connect, type Socket } from 'socket.io-client'
import { onTestFinished } from 'vitest'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'

export interface Instance {
  /** Differs after a restart. */
  readonly name: string
  readonly url: string
  readonly program: Program
  readonly client: Socket
  /** The numbers of the broadcasts that the client has received, by the name of their sender. */
  readonly ticks: Record<string, number[]>
  startAgain(): Promise<Instance>
}

export async function startInstances(project: string): Promise<Instance[]> {
  const ports = await freePorts(6)
  const ids = ['a', 'b', 'c']
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[3 + at]}`]))
  const folder = mkdtempSync(join(project, 'data-'))
  let starts = 0

  async function start(id: string, port: string): Promise<Instance> {
    const settings = JSON.stringify({ id, servers, dataDir: join(folder, id), bootstrap: true })
    const command = [process.execPath, 'instance.mjs', settings, port]
    const program = new Program(command, { cwd: project })
    onTestFinished(async () => void (await program.kill()))
    const url = `http://127.0.0.1:${port}`
    await waitFor(`${id} listens`, async () => program.death ?? (await fetch(url)).text())
    if (program.death !== null) throw new Error(program.stderr)
    const client = connect(url, { transports: ['websocket'], reconnection: false, forceNew: true })
    onTestFinished(() => void client.close())
    const ticks: Instance['ticks'] = {}
    client.on('tick', (sender: string, number: number) => {
      ticks[sender] ??= []
      ticks[sender].push(number)
    })
    await waitFor(`the client of ${id}`, () => client.connected)
    const name = `${id}${++starts}`
    return { name, url, program, client, ticks, startAgain: () => start(id, port) }
  }

  return Promise.all(ids.map((id, at) => start(id, String(ports[at]))))
}

export function findLeader(instances: readonly Instance[]): Promise<Instance> {
  return waitFor('a leader', async () => {
    const roles = await Promise.all(instances.map(({ client }) => client.emitWithAck('role')))
    return instances[roles.indexOf('leader')]
  })
}

/** Waits until each client has the next broadcasts of each instance. */
export async function waitForTicks(instances: readonly Instance[]): Promise<void> {
  for (const { name, ticks: own } of instances) {
    const wanted = (own[name]?.at(-1) ?? 0) + 10
    await waitFor(`broadcast ${wanted} of ${name}`, () => {
      return instances.every(({ ticks }) => (ticks[name]?.at(-1) ?? 0) >= wanted)
    })
  }
}
