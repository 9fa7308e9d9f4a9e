/** `npm run tool -- kubernetes`: the control plane of Kubernetes on Kontiki, under faults. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { ControlPlane } from './control-plane.ts'
import { faults } from './faults.ts'
import { kubernetesVersion } from './kubeadm.ts'
import { patienceMs } from './members.ts'
import { type Size, Workload } from './workload.ts'

const usage = `usage: npm run tool -- kubernetes [options]
Runs Kubernetes on three members of Kontiki, all on loopback. It writes objects while members and
the API server fail, and checks that a watch saw every write once.
  --objects N    config maps and custom resources (10000)
  --secrets N    secrets of 1 MiB (500)
  --keep         keep the logs and the data, as after a failure`

const programs = ['kubeadm', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler']

const installation = `They are in the package kubernetes-server of conda-forge:
  micromamba create --yes --prefix ~/kubernetes --channel conda-forge kubernetes-server
  PATH=~/kubernetes/bin:$PATH npm run tool -- kubernetes`

function end(status: number, text: string): never {
  ;(status === 0 ? console.log : console.error)(text)
  process.exit(status)
}

function readArguments(): Size & { readonly keep: boolean } {
  const options = {
    objects: { type: 'string', default: '10000' },
    secrets: { type: 'string', default: '500' },
    keep: { type: 'boolean', default: false },
    help: { type: 'boolean' },
  } as const
  try {
    const { objects, secrets, keep, help } = parseArgs({ options }).values
    if (help) end(0, usage)
    if (![objects, secrets].every((text) => /^\d{1,7}$/.test(text))) {
      throw new Error('--objects and --secrets must be whole numbers below ten million')
    }
    return { objects: Number(objects), secrets: Number(secrets), keep }
  } catch (error) {
    return end(2, `kubernetes: ${(error as Error).message}\n${usage}`)
  }
}

function report(line: string): void {
  console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${line}`)
}

function requireNone(problems: readonly string[]): void {
  if (problems.length === 0) return
  throw new Error([...problems.slice(0, 10), `problems in all: ${problems.length}`].join('\n'))
}

async function writeUnderFaults(plane: ControlPlane, load: Workload, size: Size): Promise<void> {
  const jobs = load.jobs(size)
  const share = Math.ceil(jobs.length / faults.length)
  const { writer } = load
  for (const { name, isHarmless, strike } of faults) {
    const [writes, failures] = [writer.writes, writer.failures.length]
    await load.run(jobs.splice(0, share), () => strike(plane))
    const failed = writer.failures.slice(failures)
    report(`${name}: ${writer.writes - writes} writes, ${failed.length} failed attempts`)
    if (isHarmless) requireNone(failed.map((error) => `a write was cut off: ${error}`))
  }
}

async function check(plane: ControlPlane, load: Workload): Promise<void> {
  requireNone(await load.problemsOfWatch())
  const { writer, watch } = load
  report(`the watch saw ${writer.changes.length} writes once, in ${watch.connections} connections`)
  report(`the deployments have ${await load.scheduledPods()} scheduled pods`)
  const [member] = await plane.byRole()
  const isCompacted = async () => (await member.metric('etcd_debugging_mvcc_compact_revision')) > 0
  await waitFor('the API server has compacted the history', isCompacted, patienceMs, 1000)
  requireNone(await load.problemsOfLists())
  await plane.apiServer.stop('SIGKILL')
  await plane.runApiServer()
  requireNone(await load.problemsOfLists())
  report('after a compaction, two API servers have listed all secrets and custom resources')
  const [leader] = await plane.byRole()
  const haveOneHash = async (): Promise<boolean> => {
    const revision = await leader.metric('etcd_debugging_mvcc_current_revision')
    return new Set(await Promise.all(plane.members.map((one) => one.hash(revision)))).size === 1
  }
  await waitFor('the members have the same hash', haveOneHash, 60_000, 1000)
  const mebibytes = async (name: string) => Math.round((await leader.metric(name)) / 2 ** 20)
  const data = await mebibytes('etcd_mvcc_db_total_size_in_use_in_bytes')
  const memory = await mebibytes('process_resident_memory_bytes')
  report(`the members have the same hash; the leader has ${data} MiB in ${memory} MiB of memory`)
}

/** Rejects when a program has ended that should run. */
function supervised(plane: ControlPlane): Promise<never> {
  return new Promise((_, reject) => {
    setInterval(() => {
      try {
        plane.supervise()
      } catch (error) {
        reject(error)
      }
    }, 1000)
  })
}

async function run(plane: ControlPlane, size: Size, folder: string): Promise<void> {
  await plane.start()
  report('three members and the API server are ready')
  const load = await Workload.open(plane.api)
  try {
    await writeUnderFaults(plane, load, size)
    await check(plane, load)
  } finally {
    writeFileSync(join(folder, 'failed-attempts.log'), load.writer.failures.join('\n'))
  }
}

const { keep, ...size } = readArguments()
const missing = programs.filter((name) => spawnSync(name, ['--help']).error !== undefined)
if (missing.length > 0) end(2, `kubernetes: not on PATH: ${missing.join(', ')}\n${installation}`)
const folder = mkdtempSync(join(tmpdir(), 'kontiki-kubernetes-'))
// The end of this process kills its programs.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.on(signal, () => end(1, `kubernetes: interrupted; the logs are in ${folder}`))
}
try {
  const version = await kubernetesVersion()
  report(`Kubernetes ${version}, in ${folder}`)
  const plane = await ControlPlane.prepare(folder, version)
  await Promise.race([run(plane, size, folder), supervised(plane)])
  await plane.kill()
  if (!keep) rmSync(folder, { recursive: true })
  end(0, 'passed')
} catch (error) {
  end(1, `kubernetes: ${(error as Error).message}\nfailed; the logs are in ${folder}`)
}
