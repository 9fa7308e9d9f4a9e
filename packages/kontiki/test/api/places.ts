/** Addresses and directories for servers with machines. All that is opened ends with the test. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import {
  type Admin,
  openAdmin,
  openStore,
  type StoreMachines,
  type StoreSettings,
} from '../../src/index.ts'

export class Places {
  readonly servers: Readonly<Record<string, string>>
  readonly folder: string = mkdtempSync(join(tmpdir(), 'kontiki-machines-'))
  readonly #opened: { close(): Promise<void> }[] = []

  private constructor(servers: Readonly<Record<string, string>>) {
    this.servers = servers
    onTestFinished(async () => {
      await Promise.all(this.#opened.map((one) => one.close()))
      rmSync(this.folder, { recursive: true })
    })
  }

  static async of(...ids: readonly string[]): Promise<Places> {
    const ports = await freePorts(ids.length)
    return new Places(Object.fromEntries(ids.map((id, i) => [id, `127.0.0.1:${ports[i]}`])))
  }

  only(id: string): Record<string, string> {
    return { [id]: this.servers[id] as string }
  }

  settings(id: string) {
    const { servers } = this
    const dataDir = join(this.folder, id)
    return { id, servers, dataDir, bootstrap: true, segmentBytes: 64 * 1024, timeoutMs: 60_000 }
  }

  kept<One extends { close(): Promise<void> }>(one: One): One {
    this.#opened.push(one)
    return one
  }

  async store<Machines extends StoreMachines>(
    id: string,
    machines: Machines,
    settings: Partial<StoreSettings> = {},
  ) {
    return this.kept(await openStore({ ...this.settings(id), ...settings, machines }))
  }

  admin(): Admin {
    return this.kept(openAdmin({ servers: Object.values(this.servers) }))
  }
}
