/** Process 1 of the namespaces that sandbox.ts creates. */
import { buildImages } from './images.ts'
import { runScenarios } from './runner.ts'
import type { Plan } from './sandbox.ts'

// Outside those namespaces, the stages would change the host's mounts and network.
if (process.pid !== 1) throw new Error('start this check with: npm run tool -- pods')

const [stage, json = ''] = process.argv.slice(2)
const plan: Plan = JSON.parse(json)
try {
  await (stage === 'images' ? buildImages(plan.folders) : runScenarios(plan))
  process.exit(0)
} catch (error) {
  console.error(`pods: ${(error as Error).message}`)
  process.exit(1)
}
