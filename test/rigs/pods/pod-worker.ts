/** The life of one pod on its node: its containers, their restarts, its status and its deletion. */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Program, waitUntil } from '@kontiki/testing/internal/process/index.js'
import { call } from './api.ts'
import { log } from './commands.ts'
import { type PodContext, startContainer, stopContainer } from './container.ts'
import type { Folders } from './folders.ts'
import { PodNetwork } from './network.ts'
import type { ContainerSpec, Pod } from './objects.ts'
import { runProbes } from './probes.ts'

/** The kubelet's first delay before it restarts a container. */
const backOffMs = 10_000
const pollMs = 100

export class PodWorker {
  /** Set when the API server has begun to delete the pod. */
  isDeleted = false
  readonly #context: PodContext
  readonly #path: string
  readonly #isDown: () => boolean
  #phase: 'Pending' | 'Running' | 'Succeeded' | 'Failed' = 'Pending'
  #lastReport: Promise<unknown> = Promise.resolve()

  constructor(pod: Pod, folders: Folders, isDown: () => boolean) {
    const { name, namespace } = pod.metadata
    const logFile = join(folders.logs, namespace, `${name}.log`)
    this.#context = { pod, folders, logFile, network: new PodNetwork() }
    this.#path = `namespaces/${namespace}/pods/${name}`
    this.#isDown = isDown
  }

  async run(): Promise<void> {
    const { pod, network } = this.#context
    await network.create()
    await this.#report(`has the address ${network.address}`)
    for (const spec of pod.spec.initContainers ?? []) {
      while (!this.isDeleted && !(await this.#runOnce(spec))) await this.#backOff()
    }
    while (!this.isDeleted) {
      const hasSucceeded = await this.#runOnce(pod.spec.containers[0])
      if (pod.spec.restartPolicy === 'Never') {
        this.#phase = hasSucceeded ? 'Succeeded' : 'Failed'
        await this.#report('has finished')
        // The API server deletes a finished pod without waiting for its node.
        if (!this.isDeleted) return network.remove()
      }
      await this.#backOff()
    }
    await network.remove()
    const preconditions = { uid: pod.metadata.uid }
    await call('DELETE', this.#path, { gracePeriodSeconds: 0, preconditions })
  }

  async #backOff(): Promise<void> {
    await waitUntil(() => this.isDeleted, { timeoutMs: backOffMs, pollMs })
  }

  /** Runs a container to its end, and resolves to whether it has succeeded. */
  async #runOnce(spec: ContainerSpec): Promise<boolean> {
    while (this.#isDown() && !this.isDeleted) await delay(pollMs)
    if (this.isDeleted) return false
    await this.#context.network.connect()
    let container: Program
    try {
      container = await startContainer(this.#context, spec)
    } catch (error) {
      await this.#report(`cannot start: ${(error as Error).message}`)
      return false
    }
    await this.#supervise(container, spec)
    const { status, signal, stderr } = await container.ended
    await this.#report(`has exited with ${signal ?? status}: ${status ? stderr.slice(-2000) : ''}`)
    return status === 0
  }

  async #supervise(container: Program, spec: ContainerSpec): Promise<void> {
    const { pod, network, logFile } = this.#context
    const stop = (reason: string): Promise<void> => {
      log(logFile, `kubelet: sends SIGTERM, because ${reason}`)
      return stopContainer(container, pod)
    }
    if (spec === pod.spec.containers[0]) {
      this.#phase = 'Running'
      await this.#report('has started')
      void runProbes({
        container,
        spec,
        address: network.address,
        onReadiness: (isReady) => this.#report(isReady ? 'is ready' : 'is not ready', isReady),
        onFailure: () => stop('a probe has failed'),
      })
    }
    while (container.isRunning) {
      if (this.#isDown()) {
        await network.disconnect()
        await container.kill()
      } else if (this.isDeleted) await stop('the pod is deleted')
      else await delay(pollMs)
    }
  }

  /** Writes the pod's status, after all earlier reports. */
  async #report(message: string, isReady = false): Promise<void> {
    const { network, logFile } = this.#context
    log(logFile, `kubelet: the pod ${message}`)
    const status = {
      message,
      phase: this.#phase,
      podIP: network.address,
      podIPs: [{ ip: network.address }],
      conditions: [
        { type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime: new Date() },
      ],
    }
    const send = () => call('PATCH', `${this.#path}/status`, { status })
    this.#lastReport = this.#lastReport.then(send)
    await this.#lastReport
  }
}
