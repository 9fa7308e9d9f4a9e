/** The manifests for Kubernetes agree with the commands and the conditions in the manual. */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { tlsForSecrets } from 'kontiki/internal/transport'
import { expect, onTestFinished, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { type BlockName, blocks, findBlock } from '../../scripts/pods/manual.ts'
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
  // The manual's check of the feature gate relies on the default strategy.
  expect(set.updateStrategy).toBeUndefined()
  expect(specOf(path, 'PodDisruptionBudget')).toEqual({ maxUnavailable: 1, selector: set.selector })
})

test("the example service accepts the variables of the guide's secret", () => {
  const printed = /^kubectl create secret generic app .*/m.exec(guide)?.[0] ?? ''
  const command = printed.replaceAll('$(openssl rand -hex 32)', randomBytes(32).toString('hex'))
  const variables = [...command.matchAll(/--from-literal (\w+)=(\S+)/g)].map((one) => one.slice(1))
  const env = { ...Object.fromEntries(variables), NODE_ENV: 'production' }
  const config = withoutTypes(readText('examples/service/src/config.ts'))
  const args = ['--input-type=module', '--eval', config]
  const ended = spawnSync(process.execPath, args, { env, encoding: 'utf8' })
  expect(ended).toMatchObject({ status: 0, stderr: '' })
})

test.each(manifests)('the pods of %s meet the Pod Security level restricted', (path) => {
  const owners = [specOf(path, 'StatefulSet'), specOf(path, 'CronJob').jobTemplate.spec]
  for (const { template } of owners) {
    expect(template.spec).toMatchObject({
      securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
      containers: [
        { securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } } },
      ],
    })
  }
})

test.each(manifests)('%s spreads its pods over the zones', (path) => {
  const { template, selector } = specOf(path, 'StatefulSet')
  expect(template.spec.topologySpreadConstraints).toMatchObject([
    { topologyKey: 'topology.kubernetes.io/zone', maxSkew: 1, labelSelector: selector },
  ])
})

test.each(manifests)('the job of %s keeps seven backups, and deletes none if it fails', (path) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-backups-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const old = [...'12345678'].map((day) => `2020-01-0${day}T030000Z.backup`)
  for (const name of [...old, 'killed.part']) writeFileSync(join(folder, name), '')
  const [container] = specOf(path, 'CronJob').jobTemplate.spec.template.spec.containers
  const [shell, flags, script] = container.command
  const runWith = (backup: string) => {
    const local = script.replace(/\S*kontiki backup/, backup).replaceAll('/backups', '.')
    return spawnSync(shell, [flags, local], { cwd: folder }).status
  }
  expect(runWith('false')).toBe(1)
  expect(readdirSync(folder).sort()).toEqual(old)
  expect(runWith('touch')).toBe(0)
  expect(readdirSync(folder).sort()).toEqual([...old.slice(2), expect.stringMatching(/Z\.backup$/)])
})

test('compose.yaml requires a secret, and its unexpanded variable is not one', () => {
  const { KONTIKI_SECRET } = parse(readText('deploy/compose.yaml')).services.kontiki.environment
  expect(KONTIKI_SECRET).toContain('KONTIKI_SECRET:?')
  expect(() => tlsForSecrets(KONTIKI_SECRET)).toThrow('at least 32 characters')
})

test('the manual has each block of commands that `npm run test:pods` runs', () => {
  for (const name of Object.keys(blocks) as BlockName[]) {
    expect(findBlock(name, readText)).toMatch(/kubectl|kubernetes-backups/)
  }
})
