/** Detects members that still run etcd itself. Kontiki cannot be in one cluster with them. */
import { get, type IncomingMessage } from 'node:http'
import { connect } from 'node:net'
import { credentialsOf, type TlsSetting } from 'kontiki/internal/api/settings/index.js'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'

/** A member that has not answered in this time counts as stopped. */
const answerTimeoutMs = 2000

/** Throws if etcd answers at the peer address of one of the members. */
export async function requireEtcdStopped(
  members: readonly { readonly address: string }[],
  tls: TlsSetting | undefined,
): Promise<void> {
  const answers = await Promise.all(members.map(({ address }) => runsEtcd(address, tls)))
  const running = members.filter((_, at) => answers[at]).map(({ address }) => address)
  if (running.length === 0) return
  throw new Error(
    `etcd itself runs at ${running.join(', ')}, and Kontiki cannot be in one cluster with it; ` +
      "stop all members of etcd, then start kontiki-etcd on each with etcd's flags and directory",
  )
}

/** Whether etcd answers `/version` at a peer address. A Kontiki server serves no HTTP there. */
function runsEtcd(address: string, tls: TlsSetting | undefined): Promise<boolean> {
  const target = hostAndPort(address)
  if (target === null) return Promise.resolve(false)
  const { host, port } = target
  const createConnection = () => credentialsOf(tls)?.connect(host, port, '') ?? connect(port, host)
  const signal = AbortSignal.timeout(answerTimeoutMs)
  return new Promise((resolve) => {
    const read = (response: IncomingMessage): void => {
      response.once('data', (part: Buffer) => {
        resolve(part.includes('"etcdserver"'))
        response.destroy()
      })
    }
    get({ host, port, path: '/version', createConnection, signal }, read)
      .on('error', () => resolve(false))
      .on('close', () => setImmediate(resolve, false))
  })
}
