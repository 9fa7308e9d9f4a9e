/** Starts etcd, the API server, the controllers, the scheduler and CoreDNS in the sandbox. */
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { stringify } from 'yaml'
import { call, proxyPort } from './api.ts'
import { shell, start } from './commands.ts'
import type { Folders } from './folders.ts'
import { bridgeAddress } from './network.ts'

const token = randomUUID()

const controllers = [
  ...['statefulset', 'job', 'cronjob', 'disruption', 'garbagecollector'],
  ...['endpoint', 'endpointslice', 'persistentvolume-binder', 'pvc-protection', 'ephemeral-volume'],
]

/** Writes the configuration of kubectl for one namespace, and returns its path. */
export function writeKubeconfig({ scratch }: Folders, namespace: string): string {
  const cluster = {
    server: `https://${bridgeAddress}:6443`,
    'certificate-authority': join(scratch, 'apiserver.crt'),
  }
  const config = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': 'sandbox',
    contexts: [{ name: 'sandbox', context: { cluster: 'sandbox', user: 'admin', namespace } }],
    clusters: [{ name: 'sandbox', cluster }],
    users: [{ name: 'admin', user: { token } }],
  }
  const path = join(scratch, `${namespace}.kubeconfig`)
  writeFileSync(path, stringify(config))
  return path
}

/** Has the cache times of kubeadm, so a look-up can return addresses that are 30 seconds old. */
function corefile(kubeconfig: string): string {
  return `.:53 {
    bind ${bridgeAddress}
    kubernetes cluster.local {
      kubeconfig ${kubeconfig} sandbox
      ttl 30
    }
    cache 30
    loadbalance
  }\n`
}

export async function startControlPlane(folders: Folders): Promise<void> {
  const cwd = folders.scratch
  const kubeconfig = writeKubeconfig(folders, 'kube-system')
  const keepRunning = (command: string): void => {
    const words = command.split(/\s+/)
    const program = start(words, { cwd, logFile: join(folders.logs, `${words[0]}.log`) })
    void program.ended.then(() => {
      throw new Error(`${program.name} has ended ${program.death}`)
    })
  }
  writeFileSync(join(cwd, 'tokens'), `${token},admin,1,system:masters\n`)
  writeFileSync(join(cwd, 'Corefile'), corefile(kubeconfig))
  await shell('openssl genrsa -out accounts.key 2048', { cwd })

  keepRunning(`etcd --data-dir=/run/etcd --listen-peer-urls=http://127.0.0.1:2380
    --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379`)
  keepRunning(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=.
    --advertise-address=${bridgeAddress} --service-cluster-ip-range=10.78.0.0/24
    --token-auth-file=tokens --authorization-mode=RBAC --service-account-issuer=sandbox
    --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
    --disable-admission-plugins=ServiceAccount,TaintNodesByCondition`)
  const probe = () => shell(`kubectl --kubeconfig=${kubeconfig} get --raw /readyz`)
  await waitFor('the API server is ready', probe, 300_000, 1000)

  const common = `--kubeconfig=${kubeconfig} --leader-elect=false --secure-port=0`
  keepRunning(`kube-controller-manager ${common} --controllers=${controllers.join(',')}
    --pvclaimbinder-sync-period=1s --flex-volume-plugin-dir=plugins`)
  keepRunning(`kube-scheduler ${common}`)
  keepRunning('coredns -conf Corefile')
  keepRunning(`kubectl --kubeconfig=${kubeconfig} proxy --port=${proxyPort}`)
  await waitFor('the proxy answers', () => call('GET', 'namespaces/default'), 60_000, 200)
}
