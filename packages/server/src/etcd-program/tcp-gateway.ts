/** `kontiki-etcd gateway start`: one fixed address that passes connections on to the members. */
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import { parseArgs } from 'node:util'
import { type HostAndPort, hostAndPort } from 'kontiki/internal/base/server-address.js'
import { systemReason } from '../cli/errors.ts'
import { ServerLog } from '../service/log.ts'
import { gatewayUsage } from './flag-table.ts'
import { listOf } from './tls.ts'

/** The time after which the next member is tried. */
const connectTimeoutMs = 3000

/** Starts the gateway. `args` are the words after `gateway`. */
export async function startGateway(
  args: readonly string[],
  log: Pick<ServerLog, 'write'> = new ServerLog('text', 'gateway', 'info'),
): Promise<Server> {
  const values = flagsIn(args)
  const members = values.endpoints.flatMap(listOf).map((one) => parseEndpoint('endpoints', one))
  if (members.length === 0) throw new Error('--endpoints needs at least one member')
  const own = parseEndpoint('listen-addr', values['listen-addr'])
  if (members.some(({ host, port }) => host === own.host && port === own.port)) {
    throw new Error('--endpoints must not contain the address of the gateway itself')
  }
  let connections = 0
  const server = createServer({ noDelay: true, allowHalfOpen: true }, async (client) => {
    client.on('error', () => {})
    const first = connections++ % members.length
    const member = await connectToAnyMember([...members.slice(first), ...members.slice(0, first)])
    if (member !== null) {
      pipeline(client, member, client, () => {})
      return
    }
    log.write('warn', 'warning', 'no member of --endpoints can be reached')
    client.destroy()
  })
  await once(server.listen(own), 'listening').catch((error) =>
    Promise.reject(new Error(`cannot listen on --listen-addr: ${systemReason(error)}`)),
  )
  log.write('info', 'listening', `ready to proxy client requests at ${values['listen-addr']}`)
  return server
}

function flagsIn(args: readonly string[]): { 'listen-addr': string; endpoints: string[] } {
  const options = {
    'listen-addr': { type: 'string', default: '127.0.0.1:23790' },
    endpoints: { type: 'string', multiple: true, default: ['127.0.0.1:2379'] as string[] },
    // Accepted but ignored: each connection can try every member.
    'retry-delay': { type: 'string' },
    // Accepted but ignored, as in etcd without discovery.
    'insecure-discovery': { type: 'boolean' },
  } as const
  let problem = ''
  try {
    const { values, positionals } = parseArgs({ args: [...args], allowPositionals: true, options })
    if (positionals.join() === 'start') return values
  } catch (error) {
    // Keep only the first sentence of the parser's error, which names the flag.
    problem = `${(error as Error).message.split('. ', 1)[0]}; `
  }
  throw new Error(`${problem}usage: ${gatewayUsage}`)
}

function parseEndpoint(flag: string, text: string): HostAndPort {
  const place = hostAndPort(text.replace(/^https?:\/\/|\/$/g, ''))
  if (place === null) throw new Error(`--${flag} needs a host and a port; it has ${text}`)
  return place
}

async function connectToAnyMember(members: readonly HostAndPort[]): Promise<Socket | null> {
  for (const member of members) {
    const socket = connect({ ...member, noDelay: true, allowHalfOpen: true, keepAlive: true })
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(connectTimeoutMs) })
      return socket
    } catch {
      socket.destroy()
    }
  }
  return null
}
