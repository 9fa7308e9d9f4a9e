/**
 * The order and the refusals of the restore script, with a fake `kubectl` that records its calls.
 * `npm run tool -- pods` runs the script under the control plane of Kubernetes.
 */
import { noSpaceText } from 'kontiki/internal/base/space.js'
import { expect, test } from 'vitest'
import {
  backupData,
  liveData,
  openFakeKubernetes,
  ownClaims,
  type Strings,
} from './fake-kubernetes.ts'

function refusal(reason: string) {
  return { status: 1, stderr: expect.stringContaining(reason), steps: [] }
}

test('a restore replaces all volumes of the StatefulSet before the program can start', () => {
  expect(openFakeKubernetes().restore()).toMatchObject({
    status: 0,
    stdout: expect.not.stringContaining('WARNING'),
    saved: [liveData],
    volumes: [backupData, backupData],
    steps: [
      'scale to 0',
      'block the program',
      ...ownClaims.map((claim) => `delete ${claim}`),
      'scale to 2',
      'restore app-0',
      'restore app-1',
      'scale to 0',
      'unblock the program',
      'scale to 2',
    ],
  })
})

test('the program stays blocked if a volume cannot be restored', () => {
  const { status, stderr, steps } = openFakeKubernetes().restore({ FAILING: 'exec -i app-1' })
  expect(status).toBe(1)
  expect(stderr).toContain('The restore is incomplete')
  expect(steps.at(-1)).toBe('restore app-0')
})

test.each<[string, Strings]>([
  ['set it to Retain', { whenScaled: 'Delete' }],
  ['REPLICAS must be 3', { KONTIKI_SERVERS: 'a=a:5001,b=b:5001,c=c:5001' }],
  ['must be Parallel', { podManagementPolicy: 'OrderedReady' }],
  ['ordinals.start must be 0', { ordinals: '1' }],
  ['partition must be 0', { partition: '2' }],
  ['mount the volume data once', { mountPath: '/a /b' }],
  ['without subPath', { 'subPath}': 'store' }],
  ['or subPathExpr', { subPathExpr: '$(POD)' }],
  ['mounted below /app/data', { '[*].mountPath': '/app/data /app/data/machines' }],
  ['way to name the members', { args: '["--id","$(POD)"]' }],
  ['way to name the members', { args: '["--id=$(NODE)"]', fieldPath: 'spec.nodeName' }],
  ['way to name the members', { 'env[*]': 'POD KONTIKI_ID' }],
  ['no volume claim template', { volumeClaimTemplates: '' }],
  ['has 40Gi, but its replacement would have only 8Gi', { 'data-app-1 ': '40Gi' }],
  ['has 1Ti', { 'data-app-5': '1Ti' }],
  ['would have only 8G', { volumeClaimTemplates: '8G' }],
  ['must be a fixed path', { args: '["--data-dir=/app/database"]' }],
  ['must be a fixed path', { 'DIR")].value}': '/app/data/$(POD)' }],
])('a set-up is refused with "%s"', (reason, fields) => {
  expect(openFakeKubernetes(fields).restore()).toMatchObject(refusal(reason))
})

test.each<[string, Strings]>([
  ['cannot be restored', { FAILING: 'exec -i' }],
  ['the first start', { TRIAL_WARNING: noSpaceText('data', 'the first start', 1) }],
  ['no pod has its data in /app/data', { FAILING: 'identity.json' }],
  ['could not be saved', { FAILING: 'kontiki backup' }],
  ['the download is incomplete', { DOWNLOADED_BYTES: '5' }],
])('the failure "%s" changes nothing', (reason, variables) => {
  expect(openFakeKubernetes().restore(variables)).toMatchObject({ ...refusal(reason), saved: [] })
})

test('current data that cannot be saved is discarded only after a scale to 0', () => {
  const { restore, write } = openFakeKubernetes()
  write('claims/data-app-0', 'damaged')
  expect(restore()).toMatchObject(refusal('--replicas 0'))
  write('replicas', '0\n')
  expect(restore()).toMatchObject({ status: 0, stdout: expect.stringContaining('NOT saved') })
})

test.each(['yes\n', ''])('the question warns of another cluster, and %j declines it', (input) => {
  const { restore, write } = openFakeKubernetes()
  write('my store.backup', '{"clusterId":"b"}')
  const stdout = expect.stringContaining('ANOTHER cluster')
  expect(restore({}, input)).toMatchObject({ ...refusal('not confirmed'), stdout })
})

test("a fixed list is restored with the pods' names, into the directory of its arguments", () => {
  const { status, calls } = openFakeKubernetes({
    KONTIKI_SERVERS: 'a=a:5001,b=b:5001',
    args: '["--id=$(NAME)","--data-dir","/app/data/own"]',
    '"NAME")].valueFrom': 'metadata.name',
    'data-app-0': '8192Mi',
  }).restore()
  expect(status).toBe(0)
  expect(calls).toContainEqual(expect.stringMatching('--data-dir /app/data/own --id app-1$'))
})

test("the temporary pods have the service's account, user and storage, and the job's login", () => {
  const env = [{ name: 'KONTIKI_USER', value: 'root' }]
  const fields = { serviceAccountName: 'shop', runAsUser: '7', '.env}': JSON.stringify(env) }
  const trial = {
    serviceAccountName: 'shop',
    containers: [{ securityContext: { runAsUser: 7 } }],
    volumes: [{ ephemeral: { volumeClaimTemplate: { spec: { storageClassName: 'fast' } } } }],
  }
  const { temporaryPods } = openFakeKubernetes(fields).restore()
  expect(temporaryPods).toMatchObject([trial, { containers: [{ env }] }, trial])
})

test('move deletes a backup only after a complete download, and overwrites no file', () => {
  const { run, read, write } = openFakeKubernetes()
  const move = ['move', 'app', 'copy', 'now.backup']
  write('now.backup', backupData)
  expect(run(move, { DOWNLOADED_BYTES: '5' })).toMatchObject(refusal('incomplete'))
  expect(run(move)).toMatchObject({ status: 0, steps: ['delete /volume/now.backup'] })
  expect(run(move)).toMatchObject(refusal('exists already'))
  expect(read('copy')).toBe(backupData)
})

test('only --allow-inconsistent is passed on, to both trials and both pods', () => {
  const { run } = openFakeKubernetes()
  const args = ['restore', 'app', 'my store.backup', '2']
  expect(run([...args, '--id=a'])).toMatchObject(refusal('unknown option'))
  const { calls } = run([...args, '--allow-inconsistent'], {}, 'app\n')
  expect(calls.filter((call) => call.endsWith(' --allow-inconsistent'))).toHaveLength(4)
})
