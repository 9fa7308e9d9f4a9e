/** One watch of the config maps. After an interruption, it continues behind its last event. */
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { gone, type HttpsClient } from './https.ts'
import { paths, type Resource } from './objects.ts'
import { changeOf } from './writer.ts'

/** Kubernetes adds this config map to each namespace. */
const selector = 'fieldSelector=metadata.name!%3Dkube-root-ca.crt'

export class Watch {
  readonly #changes: string[] = []
  readonly #problems: string[] = []
  #version: number
  connections = 0

  /** Runs until the process ends. */
  constructor(api: HttpsClient, after: Resource) {
    this.#version = Number(after.metadata.resourceVersion)
    void this.#follow(api)
  }

  hasSeen(change: string): boolean {
    return this.#changes.includes(change)
  }

  /** Returns how the events differ from the changes that were made. */
  problems(made: readonly string[]): string[] {
    const missing = new Set(made)
    const surplus = this.#changes.filter((change) => !missing.delete(change))
    return [
      ...this.#problems,
      ...[...missing].map((change) => `the watch has missed ${change}`),
      ...surplus.map((change) => `the watch has seen once too often: ${change}`),
    ]
  }

  async #follow(api: HttpsClient): Promise<void> {
    while (this.#problems.length === 0) {
      try {
        const path = `${paths.configMaps}?watch=1&${selector}&resourceVersion=${this.#version}`
        const input = await api.open('GET', path)
        this.connections += 1
        for await (const line of createInterface({ input })) this.#take(JSON.parse(line))
      } catch {
        // The API server is down, or has ended within a line.
      }
      await delay(200)
    }
  }

  #take({ type, object }: { type: string; object: Resource }): void {
    if (type === 'ERROR') {
      if (object.code === gone) this.#problems.push(`the watch cannot go on: ${object.message}`)
      return
    }
    const version = Number(object.metadata.resourceVersion)
    if (version <= this.#version) {
      this.#problems.push(`the watch went from version ${this.#version} to ${version}`)
    }
    this.#version = version
    this.#changes.push(changeOf(type, object))
  }
}
