/** The manifests for Kubernetes agree with the commands and the conditions in the manual. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { filesBelow, readText } from '../tidy/tree.ts'
import { withoutTypes } from './without-types.ts'

const guide = readText('docs/guide/deploying.md').replaceAll('\\\n', '')
const manifests = filesBelow('deploy').filter((path) => /kubernetes.*\.yaml$/.test(path))

function specOf(path: string, kind: string) {
  const objects = parseAllDocuments(readText(path)).map((one) => one.toJS())
  return objects.find((one) => one.kind === kind).spec
}

test.each(manifests)('%s starts all pods together, and stops one at a time', (path) => {
  const set = specOf(path, 'StatefulSet')
  expect(set.podManagementPolicy).toBe('Parallel')
  // The guide's check of the feature gate relies on the default strategy.
  expect(set.updateStrategy).toBeUndefined()
  expect(specOf(path, 'PodDisruptionBudget')).toEqual({ maxUnavailable: 1, selector: set.selector })
  for (const text of [readText(path), guide]) expect(text).toContain('MaxUnavailableStatefulSet')
})

test("the example service accepts the variables of the guide's secret", () => {
  const command = /^kubectl create secret generic app .*/m.exec(guide)?.[0] ?? ''
  const variables = [...command.matchAll(/--from-literal (\w+)=(\S+)/g)].map((one) => one.slice(1))
  const env = { ...Object.fromEntries(variables), NODE_ENV: 'production' }
  const config = withoutTypes(readText('examples/service/src/config.ts'))
  const args = ['--input-type=module', '--eval', config]
  const ended = spawnSync(process.execPath, args, { env, encoding: 'utf8' })
  expect(ended).toMatchObject({ status: 0, stderr: '' })
})

test('the pod that restores a backup can write to the volume of the program', () => {
  const overrides = /--overrides '([^']*)'/.exec(readText('docs/operations/backup.md'))?.[1] ?? ''
  const { template } = specOf('deploy/kubernetes-app.yaml', 'StatefulSet')
  const { fsGroup } = template.spec.securityContext
  expect(JSON.parse(overrides).spec.securityContext).toMatchObject({ fsGroup })
})
