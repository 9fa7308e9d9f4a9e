/** Starts Kubernetes in the sandbox, and runs the chosen scenarios in it. */
import { watch } from './api.ts'
import { startPaymentProvider } from './app-scenarios.ts'
import { report, shell, timed } from './commands.ts'
import { startControlPlane } from './control-plane.ts'
import type { Folders } from './folders.ts'
import { type Cluster, Namespace } from './namespace.ts'
import { createNetwork } from './network.ts'
import { startNodes } from './nodes.ts'
import type { EndpointSlice } from './objects.ts'
import type { Plan } from './sandbox.ts'
import { type Scenario, scenarios } from './scenarios.ts'
import { provisionVolumes } from './volumes.ts'

async function startCluster(folders: Folders): Promise<Cluster> {
  await createNetwork()
  await startControlPlane(folders)
  await provisionVolumes()
  await startPaymentProvider()
  const slices = await watch<EndpointSlice>('/apis/discovery.k8s.io/v1/endpointslices')
  return { folders, slices, ...(await startNodes(folders)) }
}

/** Prints the result of a scenario, and resolves to whether it has passed. */
async function runScenario(scenario: Scenario, cluster: Cluster): Promise<boolean> {
  const { name, summary, run } = scenario
  const beganAt = performance.now()
  const namespace = await Namespace.open(scenario.namespace ?? name, cluster)
  try {
    report(beganAt, `ok      ${name}: ${(await run(namespace)) ?? summary}`)
    return true
  } catch (error) {
    report(beganAt, `FAILED  ${name}: ${(error as Error).message}`)
    return false
  } finally {
    await namespace.close()
  }
}

export async function runScenarios(plan: Plan): Promise<void> {
  const version = await shell('kube-apiserver --version')
  const cluster = await timed(`started ${version}`, () => startCluster(plan.folders))
  const chosen = scenarios.filter(({ name }) => plan.scenarios.includes(name))
  // The jobs share one iterator, so each scenario runs once.
  const waiting = chosen.values()
  const failed: string[] = []
  const work = async (): Promise<void> => {
    for (const scenario of waiting) {
      if (!(await runScenario(scenario, cluster))) failed.push(scenario.name)
    }
  }
  await Promise.all(Array.from({ length: plan.jobs }, work))
  console.log(`${chosen.length - failed.length} passed, ${failed.length} failed`)
  if (failed.length > 0) throw new Error(`these scenarios have failed: ${failed.join(' ')}`)
}
