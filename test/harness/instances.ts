/** Stores with discovery in this process, over real TCP and with real directories. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type MemberStore, openStore, type StoreSettings } from 'kontiki'
import { onTestFinished } from 'vitest'
import { waitFor } from './waiting.ts'

export class Instances {
  readonly running = new Set<MemberStore>()
  /** The decisions and warnings of all instances. */
  readonly told: string[] = []
  /** What `discover` returns; null for the addresses of the running instances. */
  listed: readonly string[] | Error | null = null
  readonly #directory = mkdtempSync(join(tmpdir(), 'kontiki-discovery-'))

  constructor() {
    onTestFinished(async () => {
      await this.close(...this.running)
      rmSync(this.#directory, { recursive: true, force: true })
    })
  }

  readonly discover = (): readonly string[] => {
    if (this.listed instanceof Error) throw this.listed
    return this.listed ?? [...this.running].map(({ server }) => server.address)
  }

  path(directory: string): string {
    return join(this.#directory, directory)
  }

  async open(directory: string, settings: Partial<StoreSettings> = {}): Promise<MemberStore> {
    const common = { discover: this.discover, listen: '127.0.0.1:0', segmentBytes: 64 * 1024 }
    const dataDir = this.path(directory)
    const store = await openStore({ dataDir, timeoutMs: 60_000, ...common, ...settings })
    store.server.on('decision', ({ text }) => this.told.push(text))
    store.server.on('warning', ({ code, text }) => this.told.push(`${code} ${text}`))
    this.running.add(store)
    return store
  }

  /** Opens an instance for each letter, and waits until all are ready. */
  async ready(letters: string, settings: Partial<StoreSettings> = {}): Promise<MemberStore[]> {
    const stores = await Promise.all([...letters].map((letter) => this.open(letter, settings)))
    await Promise.all(stores.map((store) => store.ready()))
    return stores
  }

  async close(...stores: MemberStore[]): Promise<void> {
    await Promise.all(stores.map((store) => store.close()))
    for (const store of stores) this.running.delete(store)
  }

  hears(pattern: RegExp): Promise<string> {
    return waitFor(`${pattern}`, () => this.told.find((line) => pattern.test(line)))
  }
}
