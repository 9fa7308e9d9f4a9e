/** Runs the HTTP probes of a container, with the periods and thresholds of its manifest. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Program } from '@kontiki/testing/internal/process/index.js'
import type { ContainerSpec, Probe } from './objects.ts'

export interface ProbeTarget {
  readonly container: Program
  readonly spec: ContainerSpec
  readonly address: string
  readonly onReadiness: (isReady: boolean) => Promise<void>
  /** Called if the startup probe or the liveness probe fails. */
  readonly onFailure: () => Promise<void>
}

async function passes({ spec, address }: ProbeTarget, probe: Probe): Promise<boolean> {
  const { path, port } = probe.httpGet
  const number = spec.ports?.find(({ name }) => name === port)?.containerPort ?? port
  const signal = AbortSignal.timeout(probe.timeoutSeconds * 1000)
  try {
    const headers = { connection: 'close' }
    const response = await fetch(`http://${address}:${number}${path}`, { signal, headers })
    await response.text()
    return response.ok
  } catch {
    return false
  }
}

/** Yields each change of a probe's verdict while the container runs. A missing probe passes. */
async function* verdicts(target: ProbeTarget, probe: Probe | undefined): AsyncGenerator<boolean> {
  if (probe === undefined) return yield true
  let verdict: boolean | null = null
  let failures = 0
  for (;;) {
    const hasPassed = await passes(target, probe)
    if (!target.container.isRunning) return
    failures = hasPassed ? 0 : failures + 1
    if (hasPassed !== verdict && (hasPassed || failures >= probe.failureThreshold)) {
      verdict = hasPassed
      yield verdict
    }
    await delay(probe.periodSeconds * 1000)
  }
}

async function probeLiveness(target: ProbeTarget): Promise<void> {
  for await (const isAlive of verdicts(target, target.spec.livenessProbe)) {
    if (!isAlive) await target.onFailure()
  }
}

export async function runProbes(target: ProbeTarget): Promise<void> {
  const { done, value: hasStarted } = await verdicts(target, target.spec.startupProbe).next()
  if (done) return
  if (!hasStarted) return target.onFailure()
  void probeLiveness(target)
  for await (const isReady of verdicts(target, target.spec.readinessProbe)) {
    await target.onReadiness(isReady)
  }
}
