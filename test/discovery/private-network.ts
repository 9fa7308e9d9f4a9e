/**
 * Hosts as network namespaces on one bridge, with dnsmasq as their name server. All of them are
 * inside a private namespace, so the network of the computer that runs the test does not change.
 */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Program } from '../harness/running.ts'

const unshare = ['unshare', '--user', '--map-root-user', '--net', '--mount']
const env = { PATH: `${process.env.PATH}:/usr/sbin:/sbin` }

export function hasNamespaces(): boolean {
  const [path = '', ...flags] = unshare
  const probe = 'ip link add type bridge && dnsmasq --version'
  return spawnSync(path, [...flags, 'sh', '-c', probe], { env }).status === 0
}

export const addressOf = (host: number): string => `10.77.0.${host}`

/** Like a host with Docker, each host first has an address that leads to no other. */
const hostScript = (host: number): string => `
  ip netns add host${host}
  ip -n host${host} link add docker0 type bridge
  ip -n host${host} link add inner type veth peer name outer
  ip link add port${host} type veth peer name eth0 netns host${host}
  ip link set port${host} master shared up
  ip -n host${host} -batch - <<END
link set inner master docker0 up
link set outer up
address add 172.17.0.1/16 dev docker0
address add ${addressOf(host)}/24 dev eth0
link set lo up
link set docker0 up
link set eth0 up
END`

export class PrivateNetwork {
  readonly #records = new Map<string, readonly number[]>()
  readonly #hostsFile: string
  /** Keeps the namespaces alive. */
  readonly #nameServer: Program

  constructor(folder: string, hosts: readonly number[]) {
    this.#hostsFile = join(folder, 'hosts')
    writeFileSync(this.#hostsFile, '')
    const resolver = 'nameserver 10.77.0.254\nsearch shop.test test\noptions ndots:5\n'
    writeFileSync(join(folder, 'resolv.conf'), resolver)
    const script = `
      target=$(readlink -m /etc/resolv.conf)
      mount -t tmpfs none /run
      [ -e "$target" ] || { mkdir -p "$(dirname "$target")"; touch "$target"; }
      mount --bind resolv.conf "$target"
      ip link set lo up
      ip link add shared type bridge
      ip address add 10.77.0.254/24 dev shared
      ip link set shared up
      ${hosts.map(hostScript).join('\n')}
      exec dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --address=/#/ \
        --addn-hosts="$PWD/hosts"`
    this.#nameServer = new Program([...unshare, 'sh', '-ec', script], { cwd: folder, env })
  }

  async opened(): Promise<void> {
    await this.#nameServer.says(/dnsmasq: read /)
  }

  publish(name: string, hosts: readonly number[]): void {
    this.#records.set(name, hosts)
    const lines = [...this.#records].flatMap(([one, all]) => {
      return all.map((host) => `${addressOf(host)} ${one}\n`)
    })
    writeFileSync(this.#hostsFile, lines.join(''))
    this.#nameServer.signal('SIGHUP')
  }

  run(host: number, command: readonly string[], variables: NodeJS.ProcessEnv = {}): Program {
    const enter = ['nsenter', `--target=${this.#nameServer.child.pid}`, '--preserve-credentials']
    const onHost = ['--user', '--net', '--mount', 'ip', 'netns', 'exec', `host${host}`]
    return new Program([...enter, ...onHost, ...command], { env: { ...env, ...variables } })
  }

  async close(): Promise<void> {
    await this.#nameServer.kill()
  }
}
