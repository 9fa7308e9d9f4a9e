/** Installs the programs of the check from Debian and conda-forge, unless they are there. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { quote, shell } from './commands.ts'
import type { Folders } from './folders.ts'

const debianPackages = 'buildah ca-certificates etcd-server iproute2 mmdebstrap openssl procps'

/** In this version, an update does not wait for a pod that is down, which is the harder case. */
const kubernetesPackages = 'kubernetes-server=1.34 kubernetes-client=1.34 coredns'

function succeeds(script: string): boolean {
  return spawnSync('sh', ['-c', script]).status === 0
}

/** Returns what this host lacks to run the check, or null. */
export function missingRequirement(): string | null {
  if (process.getuid?.() !== 0 || !succeeds('command -v apt-get')) return 'root on Debian'
  if (!succeeds('command -v micromamba')) return 'micromamba'
  return succeeds('unshare --mount --net --pid --fork true') ? null : 'the right to use namespaces'
}

/** Fills a folder with a script, unless the same script has completed that before. */
export async function installOnce(folder: string, script: string, logFile: string): Promise<void> {
  const record = `${folder}.installed`
  if (existsSync(folder) && existsSync(record) && readFileSync(record, 'utf8') === script) return
  for (const path of [record, folder]) rmSync(path, { recursive: true, force: true })
  await shell(script, { logFile })
  writeFileSync(record, script)
}

export async function installPrograms({ programs, node, logs }: Folders): Promise<void> {
  const logFile = join(logs, 'installation.log')
  if (!succeeds(`dpkg --status ${debianPackages}`)) {
    const script = `apt-get update -qq
      apt-get install -y -qq --no-install-recommends ${debianPackages}`
    await shell(script, { logFile, env: { DEBIAN_FRONTEND: 'noninteractive' } })
  }
  const create = 'micromamba create --yes --override-channels --channel conda-forge --prefix'
  await installOnce(programs, `${create} ${quote(programs)} ${kubernetesPackages}`, logFile)
  await installOnce(node, `${create} ${quote(node)} nodejs=24`, logFile)
}
