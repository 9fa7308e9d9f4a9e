/** The manifests for Kubernetes agree with the commands and the conditions in the manual. */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { tlsForSecrets } from 'kontiki/internal/cluster/transport/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { type BlockName, blocks, findBlock } from '../rigs/pods/manual.ts'
import { filesBelow, readText } from '../tidy/tree.ts'
import { withoutTypes } from './without-types.ts'

const guide = readText('docs/operations/deploying.md')
const kubernetesPage = readText('docs/operations/kubernetes.md').replaceAll('\\\n', '')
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
  const printed = /^kubectl create secret generic app .*/m.exec(kubernetesPage)?.[0] ?? ''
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

const ofServers = ['deploy/kubernetes.yaml', 'deploy/kubernetes-discovery.yaml']

test.each(ofServers)('the memory of %s suffices for a full store and runaway queries', (path) => {
  const [{ env, resources, lifecycle }] = specOf(path, 'StatefulSet').template.spec.containers
  const mebibytesOf = (variable: string): number =>
    Number(
      /^(\d+)MiB$/.exec(env.find(({ name }: { name: string }) => name === variable).value)?.[1],
    )
  // As in docs/reference/limits.md: four queries and three trials, each in a helper process.
  const ofStore = 160 + 3 * mebibytesOf('KONTIKI_QUOTA_BYTES')
  const ofQueries = 7 * (64 + mebibytesOf('KONTIKI_SQL_QUERY_MEMORY'))
  expect(1024 * Number.parseInt(resources.limits.memory, 10)).toBeGreaterThan(ofStore + ofQueries)
  expect(lifecycle.preStop.exec.command[0]).toBe('sleep')
})

/** Runs a backup job beside one old backup for each content. Returns the days that are left. */
function runBackupJob(path: string, contents: readonly string[], failingCommand = 'none') {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-backups-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'killed.part'), '')
  for (const [at, content] of contents.entries()) {
    writeFileSync(join(folder, `2020-01-0${at + 1}T030000Z.backup`), content)
  }
  const [container] = specOf(path, 'CronJob').jobTemplate.spec.template.spec.containers
  const [shell, flags, script] = container.command
  const fake = `kontiki() { [ $1 != ${failingCommand} ] && touch "$2"; }\n`
  const local = script.replaceAll('node_modules/.bin/', '').replaceAll('/backups', '.')
  const { status } = spawnSync(shell, [flags, fake + local], { cwd: folder })
  const names = readdirSync(folder).sort()
  expect(names).not.toContain('killed.part')
  const backups = names.filter((name) => name.endsWith('.backup'))
  return { status, days: backups.map((name) => /^2020-01-0(\d)/.exec(name)?.[1] ?? '+').join('') }
}

const goodBackup = `{"clusterId":"a"}\n${'data'.repeat(10)}`

test.each(manifests)('the job of %s keeps seven backups, and deletes none if it fails', (path) => {
  const old = Array(8).fill(goodBackup)
  expect(runBackupJob(path, old, 'backup')).toEqual({ status: 1, days: '12345678' })
  expect(runBackupJob(path, old, 'restore')).toEqual({ status: 1, days: '12345678' })
  expect(runBackupJob(path, old)).toEqual({ status: 0, days: '345678+' })
})

test.each(manifests)('the job of %s keeps the last backup before a loss of data', (path) => {
  for (const emptied of ['{"clusterId":"a"}\n', goodBackup.replace('"a"', '"b"')]) {
    const old = [goodBackup, goodBackup, ...Array(7).fill(emptied)]
    expect(runBackupJob(path, old)).toEqual({ status: 0, days: '2456789+' })
  }
})

test("each instance in the guide's Compose file restarts, and has its own named volume", () => {
  const { services, volumes } = parse(/```yaml\n(.*?)```/s.exec(guide)?.[1] ?? '', { merge: true })
  expect(Object.values(services)).toMatchObject(
    Object.keys(volumes).map((name) => ({
      restart: 'unless-stopped',
      volumes: [`${name}:/app/data`],
    })),
  )
})

test.each(['replaceVolume', 'backUpInServer'] as const)(
  "the manual's commands %s stop at a failure",
  (name) => {
    const cwd = mkdtempSync(join(tmpdir(), 'kontiki-manual-'))
    onTestFinished(() => rmSync(cwd, { recursive: true }))
    const commands = `kubectl() { echo called >&2; false; }\n${findBlock(name, readText)}`
    expect(spawnSync('sh', ['-c', commands], { cwd, encoding: 'utf8' }).stderr).toBe('called\n')
    expect(readdirSync(cwd)).toEqual([])
  },
)

test('each server in compose.yaml has its own named volume, and is known to the proxy', () => {
  const { services, volumes } = parse(readText('deploy/compose.yaml'), { merge: true })
  const { 'kontiki-sql': proxy, ...servers } = services
  expect(Object.values(servers)).toMatchObject(
    Object.keys(volumes).map((name) => ({ volumes: [`${name}:/var/lib/kontiki`] })),
  )
  const variables = readText('deploy/haproxy.cfg').match(/(?<=\$\{)SQL_SERVER_\w/g) ?? []
  expect(variables.map((name) => proxy.environment[name])).toEqual(
    Object.keys(servers).map((name) => `${name}:8080`),
  )
})

test('compose.yaml requires a secret, and its unexpanded variable is not one', () => {
  const { KONTIKI_SECRET } = parse(readText('deploy/compose.yaml'))['x-server'].environment
  expect(KONTIKI_SECRET).toContain('KONTIKI_SECRET:?')
  expect(() => tlsForSecrets(KONTIKI_SECRET)).toThrow('at least 32 characters')
})

test('the manual has each block of commands that `npm run tool -- pods` runs', () => {
  for (const name of Object.keys(blocks) as BlockName[]) {
    expect(findBlock(name, readText)).toMatch(/kubectl|kubernetes-backups/)
  }
})
