/**
 * A server of the key-value store with the defect that DEFECT names, or without one: `kontiki
 * torture` must find it. It is a separate program, so that the real programs contain no way to
 * enable a defect.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { ClientService } from 'kontiki/internal/consensus/replica/index.js'
import { StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { Session } from '../../../kontiki/dist/consensus/state-machine/session-table.js'

const text = { type: 'string' }
const { values } = parseArgs({
  options: {
    ...{ id: text, servers: text, listen: text, 'data-dir': text },
    ...{ 'snapshot-log-bytes': text, 'segment-bytes': text, 'etcd-listen': text },
    bootstrap: { type: 'boolean', default: false },
    join: { type: 'boolean', default: false },
  },
})
const { id, servers, listen, bootstrap, join, 'data-dir': dataDir } = values
const logBytesMax = Number(values['snapshot-log-bytes'] ?? 1e9)
let data = { dataDir }

switch (process.env.DEFECT) {
  case undefined:
    break
  case 'forgets': // Acknowledges what is only in memory.
    data = { storage: 'memory' }
    break
  case 'drops': // Answers some changes without executing them.
    changeSomeUpdates((machine, command, term, by) => {
      const success = command.success.map((one) =>
        one === command.success[0] ? keeping(one) : one,
      )
      return machine.executeInSteps({ ...command, success }, term, by)
    })
    break
  case 'repeats': // Forgets its answers, so that repeated requests are executed again.
    Session.prototype.response = () => null
    Session.prototype.keep = () => {}
    break
  case 'stale': {
    // Reads the state that this server happens to have.
    const { handle } = ClientService.prototype
    ClientService.prototype.handle = function (request, reply) {
      const isQuery = request.kind === 'clientQueryRequest'
      handle.call(this, isQuery ? { ...request, consistency: 'stale' } : request, reply)
    }
    break
  }
  case 'parts': // One server differs from the others.
    if (id !== 'b') break
    changeSomeUpdates((_, ...given) => new StoreMachine().executeInSteps(...given))
    break
  case 'swaps': {
    // The puts of a batch receive each other's revisions.
    const { executeInSteps: execute } = StoreMachine.prototype
    StoreMachine.prototype.executeInSteps = function (command, term, by) {
      const swapped = command.kind === 'batch' ? { puts: command.puts.toReversed() } : {}
      return execute.call(this, { ...command, ...swapped }, term, by)
    }
    break
  }
  case 'skips': {
    // Watches of etcd's clients begin one revision late.
    const watches = Object.getPrototypeOf(new StoreMachine().watches)
    const { open } = watches
    watches.open = function (request, wake) {
      const late = request.withPrevious ? { fromRevision: request.fromRevision + 1 } : {}
      return open.call(this, { ...request, ...late }, wake)
    }
    break
  }
  case 'hoards': // Stores more than it needs.
    mkdirSync(dataDir, { recursive: true })
    writeFileSync(`${dataDir}/hoard`, Buffer.alloc(8 * 1024 * 1024))
    break
  default:
    throw new Error(`there is no defect ${process.env.DEFECT}`)
}

/** A put that leaves the value as it is. */
function keeping(put) {
  return { ...put, value: null }
}

/**
 * Replaces the execution of every tenth update: a put on the condition that an existing key
 * has not changed.
 */
function changeSomeUpdates(replacement) {
  const { executeInSteps: execute } = StoreMachine.prototype
  let count = 0
  StoreMachine.prototype.executeInSteps = function (command, term, by) {
    const [condition] = command.conditions ?? []
    const isUpdate = condition?.target === 'modRevision' && condition.comparison === 'equal'
    if (isUpdate) count += 1
    if (!isUpdate || count % 10 !== 0) return execute.call(this, command, term, by)
    count += 1
    return replacement(this, command, term, by)
  }
}

const member = await openStoreMember({
  ...{ id, servers, listen, bootstrap, join, ...data },
  snapshots: { logBytesMax, logBytesMin: logBytesMax },
  raft: { preVote: true, trailingBytesMax: logBytesMax / 4 },
  segmentBytes: Number(values['segment-bytes'] ?? 1024 * 1024),
})
if (values['etcd-listen'] !== undefined) {
  const { serveEtcd } = await import('@kontiki/server/internal/etcd/index.js')
  const [host, port] = values['etcd-listen'].split(':')
  await serveEtcd(member, { clients: [{ host, port: Number(port) }], onError: () => {} })
}
member.server.on('error', (error) => {
  process.stderr.write(`${error.message}\n`)
  process.exit(1)
})
process.stderr.write(`listening on ${listen}\n`)
