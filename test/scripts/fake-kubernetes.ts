/** Runs the restore script against fake-kubectl.sh, in a temporary folder. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'

const script = fileURLToPath(new URL('../../deploy/kubernetes-backups.sh', import.meta.url))
const fakeKubectl = fileURLToPath(new URL('fake-kubectl.sh', import.meta.url))

export const ownClaims = ['data-app-0', 'data-app-1', 'data-app-10', 'data-app-5']
const otherClaims = ['app-backups', 'data-app-2-0', 'data-app-db-0', 'old-data-app-0']

export const liveData = '{"clusterId":"a"} live'
export const backupData = '{"clusterId":"a"} backup'

export type Strings = Record<string, string>

const usualFields = {
  mountPath: '/app/data',
  'storage}': '8Gi',
  '].spec}': '{"storageClassName":"fast"}',
}

/** `fields` has the answers to the queries that contain its keys. */
export function openFakeKubernetes(fields: Strings = {}) {
  const cwd = mkdtempSync(join(tmpdir(), 'kontiki-restore-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const write = (name: string, text: string): void => writeFileSync(join(cwd, name), text)
  const read = (name: string): string => readFileSync(join(cwd, name), 'utf8')
  const lines = (name: string): string[] => read(name).split('\n').slice(0, -1)
  const contents = (folder: string, pattern: RegExp): string[] => {
    const names = readdirSync(join(cwd, folder)).filter((name) => pattern.test(name))
    return names.map((name) => read(join(folder, name)))
  }
  mkdirSync(join(cwd, 'claims'))
  for (const claim of [...ownClaims, ...otherClaims]) write(`claims/${claim}`, liveData)
  const answers = [...Object.entries(fields), ...Object.entries(usualFields)]
  write('fields', answers.map(([part, value]) => `${part}\t${value}\n`).join(''))
  write('replicas', '2\n')
  write('blocked', 'false\n')
  write('my store.backup', backupData)

  const run = (args: readonly string[], variables: Strings = {}, input = '') => {
    for (const name of ['count', 'calls', 'steps', 'temporary-pods']) write(name, '')
    const env = {
      PATH: process.env.PATH,
      // Functions take precedence over programs, so the developer's real kubectl cannot run.
      'BASH_FUNC_kubectl%%': '() { bash "$FAKE_KUBECTL" "$@"; }',
      'BASH_FUNC_sleep%%': '() { :; }',
      FAKE_KUBECTL: fakeKubectl,
      KUBECONFIG: join(cwd, 'none'),
      ...variables,
    }
    const ended = spawnSync('bash', [script, ...args], { cwd, env, input, encoding: 'utf8' })
    return {
      status: ended.status,
      stdout: ended.stdout,
      stderr: ended.stderr,
      calls: lines('calls'),
      /** The calls that have changed the service. */
      steps: lines('steps'),
      temporaryPods: lines('temporary-pods').map((line) => JSON.parse(line).spec),
      volumes: contents('claims', /^data-app-\d+$/),
      saved: contents('.', /^app-before-restore/),
    }
  }
  const restore = (variables: Strings = {}, input = 'app\n') => {
    return run(['restore', 'app', 'my store.backup', '2'], variables, input)
  }
  return { run, restore, read, write }
}
