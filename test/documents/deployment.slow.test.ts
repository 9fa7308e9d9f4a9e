/**
 * The files in deploy/ and the manual's commands for them. Validators check them,
 * and their servers run as processes, with paths in a temporary folder and with free ports.
 */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { text as readAll } from 'node:stream/consumers'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import { validate } from 'dockerfile-utils'
import { afterEach, beforeEach, expect, type TestContext, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { Program, Workplace } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText, root } from '../tidy/tree.ts'

const guide = readText('docs/operations/serve.md').replaceAll('\\\n', '')
const kubernetesPage = readText('docs/operations/kubernetes.md').replaceAll('\\\n', '')
const dockerfile = readText('deploy/Dockerfile')
const unit = readText('deploy/kontiki.service')
const { spec } = parseAllDocuments(readText('deploy/kubernetes.yaml')).at(-1)?.toJS() ?? {}
const [container] = spec.template.spec.containers

function found(text: string, pattern: RegExp): string {
  expect(text).toMatch(pattern)
  return pattern.exec(text)?.[1] ?? ''
}

function requirePrograms({ skip }: TestContext, ...names: string[]): void {
  for (const name of names)
    skip(spawnSync(name, ['--help']).error !== undefined, `${name} is not installed`)
}

let workplace: Workplace
let ports: number[]
let machines: [Machine, Machine, Machine]

/** One of three machines or pods, with the program installed. */
class Machine {
  readonly index: number
  readonly env: Record<string, string> = {}

  constructor(index: number) {
    this.index = index
    const bin = this.local('/opt/kontiki/node_modules/.bin')
    mkdirSync(bin, { recursive: true })
    symlinkSync(kontikiPath, join(bin, 'kontiki'))
  }

  /** Replaces paths and addresses by those of the test. */
  local(text: string): string {
    const at = (index: number): string => `127.0.0.1:${ports[index]}`
    const offsets = ['5001', '2379', '2381', '8080']
    return text
      .replace(/\/(opt|etc|var\/lib)\/kontiki/g, `${workplace.folder}/${this.index}$&`)
      .replace(/10\.0\.0\.(\d):5001/g, (_, number) => at(number - 1))
      .replace(/kontiki-(\d)\.kontiki\.default\.svc:5001/g, (_, index) => at(index))
      .replace(/(?:[\d.]+|\[::\]):(5001|2379|2381|8080)\b/g, (_, port) =>
        at(3 * offsets.indexOf(port) + this.index),
      )
  }

  useImage(): void {
    for (const [, name = '', value = ''] of dockerfile.matchAll(/^ENV (\w+)=(.*)/gm)) {
      this.env[name] = value.replace('$PATH', process.env.PATH ?? '')
    }
  }

  mount(folder: string, path: string): void {
    cpSync(join(workplace.folder, folder), this.local(path), { recursive: true })
  }

  start(command: readonly string[]): Program {
    const cwd = workplace.folder
    const env = { ...JSON.parse(this.local(JSON.stringify(this.env))), TMPDIR: cwd, HOME: cwd }
    return new Program(
      command.map((word) => this.local(word)),
      { cwd, env },
    )
  }

  async run(script: string): Promise<string> {
    const { status, stdout, stderr } = await this.start(['sh', '-ec', script]).ended
    expect(status, stderr).toBe(0)
    return stdout + stderr
  }

  async answers(path: string, port = 2381): Promise<void> {
    const url = this.local(`http://127.0.0.1:${port}${path}`)
    await waitFor(`${url} answers`, async () => (await fetch(url)).ok)
  }
}

beforeEach(async () => {
  workplace = new Workplace()
  ports = await freePorts(12)
  machines = [new Machine(0), new Machine(1), new Machine(2)]
})

afterEach(() => workplace.remove())

const entrypoint: string[] = JSON.parse(found(dockerfile, /^ENTRYPOINT (.*)/m))

async function makeCertificates(names: readonly string[]): Promise<void> {
  const servers = names.map((name, i) => `${name}=127.0.0.1:${ports[i]}`).join(',')
  await workplace.run(['certs', 'certs', '--servers', servers])
}

/** Starts the servers a, b and c, and waits until they are ready. */
async function startAll(commandOf: (machine: Machine, id: string) => string[]): Promise<Program[]> {
  await makeCertificates(['a', 'b', 'c'])
  const servers = machines.map((machine, i) => {
    machine.mount(`certs/${'abc'.charAt(i)}`, '/etc/kontiki/tls')
    return machine.start(commandOf(machine, 'abc'.charAt(i)))
  })
  for (const server of servers) await server.listens()
  for (const machine of machines) await machine.answers('/readyz')
  return servers
}

test('systemd accepts the unit', async (context) => {
  requirePrograms(context, 'systemd-analyze')
  writeFileSync(join(workplace.folder, 'kontiki.service'), machines[0].local(unit))
  expect(await machines[0].run('systemd-analyze verify ./kontiki.service')).not.toContain('kontiki')
})

test('the command of the unit and its configuration create a cluster', async () => {
  await startAll((machine, id) => {
    const text = readText('deploy/kontiki.yaml').replace('id: a', `id: ${id}`)
    writeFileSync(machine.local('/etc/kontiki/kontiki.yaml'), machine.local(text))
    return found(unit, /^ExecStart=(.*)/m).split(' ')
  })
})

test('the Dockerfile is valid', () => {
  expect(validate(dockerfile)).toEqual([])
})

test('the image for kubeadm has the command etcd, in the version of the guide', async () => {
  const [machine] = machines
  const { bin } = JSON.parse(readText('package.json'))
  const link = machine.local('/opt/kontiki/node_modules/.bin/kontiki-etcd')
  symlinkSync(join(root, bin['kontiki-etcd']), link)
  const links = found(dockerfile, /^RUN (ln (?:.*\\\n)*.*)/m).replaceAll('/usr/local/bin', '.')
  const version = found(readText('docs/operations/moving-from-etcd.md'), /imageTag: ([\d.]+)/)
  expect(await machine.run(`${links} && ./etcd --version`)).toContain(`etcd Version: ${version}\n`)
})

test('the command for Docker creates a cluster, and the health check follows it', async () => {
  const [server] = await startAll((machine, id) => {
    machine.useImage()
    const args = found(guide, /^docker run .* kontiki (serve .*)/m).replace('--id a', `--id ${id}`)
    return [...entrypoint, ...args.split(/ +/)]
  })
  expect(server?.stderr).toContain('"event":"listening"')
  const check = () => machines[0].start(JSON.parse(found(dockerfile, /^ +CMD (.*)/m))).ended
  expect((await check()).status).toBe(0)
  await server?.kill()
  expect((await check()).status).toBe(1)
})

/** Does what a kubelet does with the template of the StatefulSet. */
async function startPod(pod: Machine, startSecret = ''): Promise<Program> {
  const fields = new Map([
    ['metadata.name', `kontiki-${pod.index}`],
    ['metadata.namespace', 'default'],
  ])
  const expand = (text: string) => text.replace(/\$\((\w+)\)/g, (all, name) => pod.env[name] ?? all)
  pod.useImage()
  for (const { name, value, valueFrom } of container.env) {
    pod.env[name] = expand(value ?? fields.get(valueFrom.fieldRef.fieldPath))
  }
  for (const { name, secret } of spec.template.spec.volumes) {
    if (secret.optional && !existsSync(join(workplace.folder, 'certs', secret.secretName))) continue
    pod.mount(`certs/${secret.secretName}`, container.volumeMounts.find(named(name)).mountPath)
  }
  const variables = startSecret.match(/KONTIKI_\S+/g) ?? []
  const server = pod.start(['env', ...variables, ...entrypoint, ...container.args.map(expand)])
  await server.listens()
  await passes([pod], 'startupProbe')
  await passes([pod], 'livenessProbe')
  return server
}

function named(name: string): (item: { name: string }) => boolean {
  return (item) => item.name === name
}

async function passes(pods: readonly Machine[], probe: string): Promise<void> {
  const { path, port } = container[probe].httpGet
  for (const pod of pods) await pod.answers(path, container.ports.find(named(port)).containerPort)
}

test('the pods keep their data with new addresses, and after the loss of a volume', async () => {
  const [first, , last] = machines
  await makeCertificates(['kontiki-0', 'kontiki-1', 'kontiki-2'])
  const secrets = new RegExp(`generic ${container.envFrom[0].secretRef.name} .*`, 'g')
  const [bootstrapping, joining] = kubernetesPage.match(secrets) ?? []
  let servers = await Promise.all(machines.map((pod) => startPod(pod, bootstrapping)))
  await passes(machines, 'readinessProbe')
  await first.run('kontiki kv put color green --timeout 1m')

  await Promise.all(servers.map((server) => server.kill()))
  ports = await freePorts(12)
  servers = await Promise.all(machines.map((pod) => startPod(pod)))
  await passes(machines, 'readinessProbe')

  await servers[2]?.kill()
  rmSync(last.local(container.volumeMounts.find(named('data')).mountPath), { recursive: true })
  await expect(startPod(last)).rejects.toThrow('--bootstrap or --join must be given')
  const [remove, invite, add] = kubernetesPage.match(/(?<=-- )kontiki member [^)\n]*/g) ?? []
  // A busy machine can interrupt these commands. The token is printed only once.
  const token = await waitFor('a token', async () => {
    const { stdout } = await first.start(['sh', '-c', `${remove} >&2 ; ${invite}`]).ended
    return /^\S+\n$/.test(stdout) ? stdout.trim() : null
  })
  await startPod(last, joining?.replace('$token', token))
  await waitFor('the vote', () => first.run(`${add}`))
  await passes(machines, 'readinessProbe')
  expect(await last.run('kontiki kv get color --timeout 1m')).toBe('green\n')
})

test("the pods serve SQL with the guide's secret, at the port of their service", async () => {
  await provideDriver()
  await makeCertificates(['kontiki-0', 'kontiki-1', 'kontiki-2', 'kontiki-sql-tls'])
  const page = readText('docs/guide/libsql.md')
  const name = found(page, /a secret named `(.*?)`/)
  expect(container.envFrom).toContainEqual({ secretRef: { name, optional: true } })
  const variables = new Set(page.match(/(?<=`)KONTIKI_SQL_\w+=[^`]+/g))
  const token = randomBytes(32).toString('hex')
  const secret = `KONTIKI_BOOTSTRAP=1 KONTIKI_AUTH_TOKEN=${token} ${[...variables].join(' ')}`
  await Promise.all(machines.map((pod) => startPod(pod, secret)))
  await passes(machines, 'readinessProbe')
  await machines[0].run('kontiki sql "CREATE TABLE t AS SELECT 42"')
  const service = parse(readText('deploy/sql-service.yaml')).spec
  expect(service.selector).toEqual(spec.template.metadata.labels)
  const url = machines[1].local(`https://127.0.0.1:${service.ports[0].port}/v3/pipeline`)
  const body = JSON.stringify({ requests: [{ type: 'execute', stmt: { sql: 'SELECT * FROM t' } }] })
  const headers = { authorization: `Bearer ${token}` }
  const ca = readFileSync(join(workplace.folder, 'certs/kontiki-sql-tls/ca.crt'))
  const [response] = await once(request(url, { method: 'POST', headers, ca }).end(body), 'response')
  expect(await readAll(response)).toContain('"value":"42"')
}, 900_000)

/** Starts the API server of Kubernetes, with Kontiki as its store, and configures kubectl. */
async function startKubernetes(machine: Machine): Promise<void> {
  await makeCertificates(['a'])
  const store = 'kontiki serve --id a --servers a=10.0.0.1:5001 --bootstrap'
  await machine.start([...store.split(' '), '--etcd-listen', '127.0.0.1:2379']).listens()
  writeFileSync(join(workplace.folder, 'tokens'), 'secret,admin,1,system:masters\n')
  const server = `kube-apiserver --etcd-servers=http://127.0.0.1:2379 --token-auth-file=tokens
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port=${ports[1]}
    --endpoint-reconciler-type=none
    --tls-cert-file=certs/a/tls.crt --tls-private-key-file=certs/a/tls.key
    --service-account-issuer=https://test --service-account-key-file=certs/a/tls.crt
    --service-account-signing-key-file=certs/a/tls.key`
  machine.start(server.split(/\s+/))
  machine.env.KUBECONFIG = join(workplace.folder, 'kubeconfig')
  const cluster = `--server=https://127.0.0.1:${ports[1]} --certificate-authority=certs/a/ca.crt`
  await machine.run(`kubectl config set-cluster test ${cluster}
    kubectl config set-credentials test --token=secret
    kubectl config set-context test --cluster=test --user=test
    kubectl config use-context test`)
  const strict = 'kubectl label namespace default pod-security.kubernetes.io/warn=restricted'
  const ready = () => machine.run(`kubectl get --raw /readyz; ${strict}`)
  await waitFor('Kubernetes is ready', ready, 150_000, 1000)
}

test('Kubernetes accepts the manifest, under its strictest rules for pods', async (context) => {
  requirePrograms(context, 'kube-apiserver', 'kubectl')
  const [machine] = machines
  machine.useImage()
  await startKubernetes(machine)
  symlinkSync(join(root, 'deploy'), join(workplace.folder, 'deploy'))
  const output = await machine.run(found(kubernetesPage, /^(for pod [^`]*)/m))
  expect(output.match(/ created$/gm)).toHaveLength(11)
  expect(output).not.toContain('PodSecurity')
  const file = 'deploy/kubernetes-discovery.yaml'
  const apply = `kubectl create --dry-run=server -n kube-public -f ${file}`
  const strict = 'kubectl label namespace kube-public pod-security.kubernetes.io/warn=restricted'
  const withDiscovery = await machine.run(`${strict}; ${apply}`)
  expect(withDiscovery.match(/ created /g)).toHaveLength(5)
  expect(withDiscovery).not.toContain('PodSecurity')
  const app = await machine.run('kubectl create --dry-run=server -f deploy/kubernetes-app.yaml')
  expect(app.match(/ created /g)).toHaveLength(6)
  expect(app).not.toContain('PodSecurity')
})
