/** The HTTP paths of etcd for operators: version, health, probes for containers, and metrics. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { whyUnhealthy } from 'kontiki/internal/api/runtime/index.js'
import { alarmsOf, kindOf } from '../services/alarms.ts'
import type { EtcdBackend } from '../services/backend.ts'
import { etcdErrorOf } from '../services/errors.ts'
import { minorVersion, version } from '../services/status.ts'
import type { Gateway } from './gateway.ts'
import type { Metrics } from './metrics.ts'

const sharedHeaders = {
  'access-control-allow-origin': '*',
  'access-control-allow-methods': 'POST, GET, OPTIONS, PUT, DELETE',
  'access-control-allow-headers': 'accept, content-type, authorization',
}

interface Reply {
  readonly status: number
  readonly type: 'application/json' | 'text/plain; charset=utf-8'
  readonly text: string
}

function jsonReply(status: number, body: Readonly<Record<string, string>>): Reply {
  return { status, type: 'application/json', text: JSON.stringify(body) }
}

function textReply(status: number, text: string): Reply {
  return { status, type: 'text/plain; charset=utf-8', text }
}

/** Returns the handler of HTTP requests. `gateway` is omitted at the addresses for metrics. */
export function httpListener(
  member: EtcdBackend,
  metrics: Metrics,
  gateway?: Gateway,
): (request: IncomingMessage, response: ServerResponse) => Promise<void> {
  return async (request, response) => {
    const [path = '', query] = (request.url ?? '').split('?')
    if (gateway?.serves(path)) return gateway.answer(path, request, response)
    const { status, type, text } =
      path === '/metrics'
        ? textReply(200, await metrics.text())
        : await replyTo(member, path, new URLSearchParams(query))
    response.writeHead(status, { ...sharedHeaders, 'content-type': type }).end(text)
  }
}

async function replyTo(member: EtcdBackend, path: string, query: URLSearchParams): Promise<Reply> {
  const [, name = '', check] = path.split('/')
  const checks = checksOf(member, name)
  if (checks !== undefined && (check === undefined || checks.includes(check))) {
    return probe(member, check === undefined ? checks : [check], query)
  }
  switch (path) {
    case '/version':
      return jsonReply(200, {
        etcdserver: version,
        etcdcluster: minorVersion,
        storage: minorVersion,
      })
    case '/health': {
      const isLocal = query.get('serializable') === 'true'
      const excluded = query.getAll('exclude')
      const alarm = alarmsOf(member)
        .map(kindOf)
        .find((kind) => !excluded.includes(kind))
      const reason =
        alarm !== undefined
          ? `ALARM ${alarm}`
          : isLocal
            ? ''
            : await linearizableReadProblem(member)
      return jsonReply(reason === '' ? 200 : 503, { health: String(reason === ''), reason })
    }
    default:
      return textReply(404, 'there is nothing at this path\n')
  }
}

/** Returns why a linearizable read fails, or '' if it succeeds. */
async function linearizableReadProblem(member: EtcdBackend): Promise<string> {
  if (member.leaderId === null) return 'RAFT NO LEADER'
  const { whyNotCurrent } = member.store
  if (whyNotCurrent !== null) return whyNotCurrent
  try {
    await member.confirm()
    return ''
  } catch (error) {
    return `RANGE ERROR:${(etcdErrorOf(error) as Error).message}`
  }
}

/* Liveness and readiness probes, by which an orchestrator restarts a server or routes around it. */

const probes: ReadonlyMap<string, readonly string[]> = new Map([
  ['livez', ['serializable_read']],
  ['readyz', ['data_corruption', 'serializable_read', 'linearizable_read', 'non_learner']],
])

function checksOf({ store }: EtcdBackend, name: string): readonly string[] | undefined {
  const checks = probes.get(name)
  return name === 'readyz' && store.disks.size > 0 ? checks?.concat('database') : checks
}

async function probe(
  member: EtcdBackend,
  checks: readonly string[],
  query: URLSearchParams,
): Promise<Reply> {
  const excluded = query.getAll('exclude')
  const lines: string[] = []
  let hasFailed = false
  for (const name of checks.filter((one) => !excluded.includes(one))) {
    const problem = await checkFailure(member, name)
    if (problem !== '') hasFailed = true
    lines.push(problem === '' ? `[+]${name} ok\n` : `[-]${name} failed: ${problem}\n`)
  }
  if (hasFailed) return textReply(503, lines.join(''))
  return textReply(200, query.has('verbose') ? `${lines.join('')}ok\n` : 'ok\n')
}

/** Returns why a check fails, or ''. `serializable_read` always passes on a running server. */
async function checkFailure(member: EtcdBackend, check: string): Promise<string> {
  if (check === 'linearizable_read') return linearizableReadProblem(member)
  // A database that is not active yet passes, or the rolling restart that adds it could not go on.
  if (check === 'database') return whyUnhealthy(member.server.status()) ?? ''
  const isCorrupt = alarmsOf(member).map(kindOf).includes('CORRUPT')
  if (check === 'data_corruption' && isCorrupt) return 'alarm activated: CORRUPT'
  if (check !== 'non_learner') return ''
  const { part, cluster } = member.server.status()
  // With discovery, use `wasReady`: a new instance becomes a voter only when an old one stops.
  const { whyNotCurrent } = member.store
  const noVote = `this server has no vote${whyNotCurrent === null ? '' : `: ${whyNotCurrent}`}`
  if (cluster?.wasReady === undefined) return part === 'voter' ? '' : noVote
  return cluster.wasReady ? '' : 'it is not safe yet to stop another instance'
}
