/**
 * The order and the refusals of the restore script, with a fake `kubectl` that records its calls.
 * `npm run test:pods` runs the script under the control plane of Kubernetes.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'

const script = fileURLToPath(new URL('../../deploy/kubernetes-backups.sh', import.meta.url))

const ownClaims = ['data-app-0', 'data-app-1', 'data-app-5', 'data-app-10']
const otherClaims = ['app-backups', 'data-app-2-0', 'data-app-db-0', 'old-data-app-0']

/** Answers from its variables, and appends each step that changes the service to `steps`. */
const fakeKubectl = `#!/bin/sh
case "$*" in
  'get pvc -o name') printf 'persistentvolumeclaim/%s\\n' $CLAIMS ;;
  get*mountPath*) echo /app/data ;;
  get*whenScaled*) echo "$WHEN_SCALED" ;;
  get*KONTIKI_SERVERS*) echo "$SERVERS" ;;
  get*serviceAccountName*) echo "$ACCOUNT" ;;
  create*) cat >temporary-pod.json; echo pod/temporary ;;
  'exec -i pod/temporary'*) exit "$TRIAL_STATUS" ;;
  'exec -i'*) echo "restore $3" >>steps; [ "$3" != "$FAILING_POD" ] ;;
  'delete persistentvolumeclaim/'*) echo "delete $(basename "$2")" >>steps ;;
  scale*) echo "scale to $5" >>steps ;;
  patch*'"delete"'*) echo 'unblock the program' >>steps ;;
  patch*) echo 'block the program' >>steps ;;
esac
`

function restoreTwoPods(variables: Record<string, string> = {}, input = 'app\n') {
  const cwd = mkdtempSync(join(tmpdir(), 'kontiki-restore-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  writeFileSync(join(cwd, 'kubectl'), fakeKubectl, { mode: 0o755 })
  for (const name of ['steps', 'my store.backup']) writeFileSync(join(cwd, name), '')
  const env = {
    PATH: `${cwd}:${process.env.PATH}`,
    // If the fake cannot be executed, a real `kubectl` must not find the developer's cluster.
    KUBECONFIG: join(cwd, 'none'),
    CLAIMS: [...ownClaims, ...otherClaims].join(' '),
    TRIAL_STATUS: '0',
    ...variables,
  }
  const args = [script, 'restore', 'app', 'my store.backup', '2']
  const { status, stderr } = spawnSync('bash', args, { cwd, env, input, encoding: 'utf8' })
  const read = (name: string): string => readFileSync(join(cwd, name), 'utf8')
  return { status, stderr, steps: read('steps').split('\n').slice(0, -1), read }
}

test('a restore replaces all volumes of the StatefulSet before the program can start', () => {
  expect(restoreTwoPods()).toMatchObject({
    status: 0,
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
  const { status, stderr, steps } = restoreTwoPods({ FAILING_POD: 'app-1' })
  expect(status).toBe(1)
  expect(stderr).toContain('The restore is incomplete')
  expect(steps.at(-1)).toBe('restore app-1')
})

test.each([
  ['cannot be restored', { TRIAL_STATUS: '1' }, 'app\n'],
  ['set it to Retain', { WHEN_SCALED: 'Delete' }, 'app\n'],
  ['REPLICAS must be 3', { SERVERS: 'a=a:5001,b=b:5001,c=c:5001' }, 'app\n'],
  ['not confirmed', {}, 'yes\n'],
  ['not confirmed', {}, ''],
])('the refusal "%s" changes nothing', (reason, variables, input) => {
  expect(restoreTwoPods(variables, input)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining(reason),
    steps: [],
  })
})

test('a fixed list is restored with its own number of servers', () => {
  expect(restoreTwoPods({ SERVERS: 'a=a:5001,b=b:5001' }).status).toBe(0)
})

test('the temporary pod has the service account, which may be needed to pull the image', () => {
  const { spec } = JSON.parse(restoreTwoPods({ ACCOUNT: 'shop' }).read('temporary-pod.json'))
  expect(spec.serviceAccountName).toBe('shop')
})
