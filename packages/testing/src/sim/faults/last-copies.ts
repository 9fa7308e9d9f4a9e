/**
 * Situations in which few intact copies are left, so that one wrong repair would lose data. They
 * run after the recovery, because a concurrent random fault could destroy the last copy.
 */
import { damageBlock } from '../hosts/damage-files.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import { Ledger } from '../workloads/ledger.ts'

export class LastIntactCopies extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('last copies')

  /** Hides a server's results from the checkers while injected damage makes them wrong. */
  parts(server: WorldServer, parts: GivenParts): GivenParts {
    const ledger = this.world.workload(Ledger)
    const observer: GivenParts['observer'] = {
      ...parts.observer,
      applied: (entry, outcome) => {
        if (ledger?.filesOf(server).silentDamage !== 'showing')
          parts.observer?.applied?.(entry, outcome)
      },
    }
    return { ...parts, observer }
  }

  *afterRecovery(): Script {
    const { world } = this
    const ids = world.checkers?.committedConfiguration().voters ?? []
    const voters = this.#random.shuffle(world.running.filter(({ id }) => ids.includes(id)))
    if (voters.length < 3 || !world.options.faults.includes('badBlocks')) return
    const ledger = world.workload(Ledger)
    const choice = this.#random.integer(0, 2)
    if (choice === 0) yield* this.#damageEndOfLog(voters)
    else if (ledger === undefined) return
    else if (choice === 1 && voters.length === 3) yield* this.#spreadHiddenDamage(ledger, voters)
    else yield* this.#loseLedgers(ledger, voters.slice(1))
    yield* world.waitForRecovery('the damage to most copies')
  }

  /** Lets one voter lag, stops all voters, and damages the end of another voter's log. */
  *#damageEndOfLog(voters: readonly WorldServer[]): Script {
    const { world } = this
    const [lagging, damaged, ...others] = voters as [WorldServer, WorldServer, ...WorldServer[]]
    lagging.crash('kill')
    yield* world.wait(1000)
    world.leader?.running?.host.member.replica?.appendEntry()
    yield* world.wait(100)
    // Close repeatedly: a restart scheduled by an earlier fault can still start a voter.
    yield* world.waitUntil(() => {
      for (const server of voters) if (server.isActive) server.close()
      return voters.some(({ isUp }) => isUp) ? 'a voter does not close' : null
    })
    const segments = [...damaged.disk.files].filter(([name]) => /^segment.*log$/.test(name))
    for (const [name, file] of segments.sort(([one], [other]) => other.localeCompare(one))) {
      const end = file.read().findLastIndex((byte) => byte !== 0)
      if (end < 512) continue
      const how = this.#random.pick(['zeroed', 'garbled'] as const)
      for (const at of [end - 512, end]) damageBlock(file, at, how, this.#random)
      world.tell(`the end of ${name} of ${damaged.id} is ${how}`)
      break
    }
    damaged.recordDamage()
    for (const server of [lagging, damaged]) world.deployment.restart(server)
    yield* world.wait(1000)
    for (const server of others) world.deployment.restart(server)
  }

  /** Deletes the ledgers of these servers, and lets one of them crash during its repair. */
  *#loseLedgers(ledger: Ledger, servers: readonly WorldServer[]): Script {
    const { world } = this
    world.tell(`the ledgers of ${servers.map(({ id }) => id).join(', ')} are lost`)
    for (const server of servers) {
      server.crash('kill')
      ledger.loseFiles(server)
      server.start()
    }
    yield* world.wait(this.#random.between(0, 4000))
    const server = this.#random.pick(servers)
    server.crash(this.#random.pick(['kill', 'power'] as const))
    server.start()
  }

  /** Copies a leader's undetected damage to a follower, then exposes it. One voter stays intact. */
  *#spreadHiddenDamage(ledger: Ledger, voters: readonly WorldServer[]): Script {
    const { world } = this
    const [source, copy, intact] = voters as [WorldServer, WorldServer, WorldServer]
    const client = world.createClient('d4', { timeoutMs: 20_000 })
    function* addLines(): Script {
      for (let count = 0; count < 5; count++) {
        yield* ledger.addLine(client)
        yield* world.wait(1000)
      }
    }
    // Restart the intact voter, so that it could start a repair: a process does so only once.
    intact.crash('kill')
    intact.start()
    yield* this.#makeLeader(source)
    yield* world.waitForRecovery('a restart')
    world.tell(`the ledger of ${source.id} gets a flaw`)
    source.recordDamage()
    ledger.filesOf(source).silentDamage = 'hidden'
    yield* this.#loseLedgers(ledger, [copy])
    yield* world.waitForRecovery('the loss of a ledger')
    yield* this.#makeLeader(intact)
    yield* addLines()
    if (ledger.filesOf(intact).silentDamage !== null) return
    if ([source, copy].some((server) => ledger.filesOf(server).silentDamage === null)) return
    world.tell(`the flaw shows on ${source.id} and ${copy.id}`)
    for (const server of [source, copy]) ledger.filesOf(server).silentDamage = 'showing'
    yield* addLines()
    // Let any repair finish. If the intact voter wrongly discards its ledger, the run then fails.
    yield* world.waitUntil(
      () => intact.running?.host.member.status().cluster?.repairs?.pending ?? null,
    )
    yield* this.#loseLedgers(ledger, [source, copy])
  }

  *#makeLeader(server: WorldServer): Script {
    yield* this.world.waitUntil(() => {
      if (server.state?.role.kind === 'leader') return null
      this.world.leader?.running?.host.member.replica?.driver.transfer(0, server.id)
      return `${server.id} does not become the leader`
    }, 500)
  }
}
