/** Brings commands to the client service: through their state machine's gate, and with a stamp. */
import { concatBytes } from '../../base/bytes.ts'
import type { OwnLog, Runner, Submit } from '../state-machine/index.ts'
import { clientRequest, type RequestOf } from '../wire/index.ts'
import type { ClientService } from './client-service.ts'
import type { RaftDriver } from './driver.ts'
import type { Reply } from './responses.ts'
import type { Appended } from './waiters.ts'

interface CommandsParts {
  readonly runner: Runner
  readonly service: Pick<ClientService, 'handle'>
  readonly server: Pick<RaftDriver, 'state' | 'isSuspended'>
}

export class Commands {
  readonly #parts: CommandsParts

  constructor(parts: CommandsParts) {
    this.#parts = parts
    for (const [name, { logAccess }] of parts.runner.diskRunners()) logAccess.log = this.#log(name)
  }

  handle(request: RequestOf<'command'>, reply: Reply): void {
    const whole = request.command
    const gated = this.#parts.runner.gateOf(whole)
    if (gated === null) {
      this.#propose(request, whole, reply)
      return
    }
    const prefix = whole.subarray(0, whole.length - gated.command.length)
    const submit: Submit = (command, answered) => {
      const toPropose = command === gated.command ? whole : concatBytes([prefix, command])
      this.#propose(request, toPropose, (response) => {
        reply(response)
        answered?.(response.status === 'ok')
      })
    }
    gated.gate(gated.command, submit)
  }

  #log(name: string): OwnLog {
    const { runner, server } = this.#parts
    return {
      term: () => server.state.currentTerm,
      append: (own, awaitedBy, { appended, answered }) => {
        const { role } = server.state
        const isFollower = role.kind === 'leader' && role.peers.has(awaitedBy)
        const command = runner.ownCommand(name, own)
        // No call of the follower has the ticket 0, so the offer answers none.
        const request = clientRequest(0, 0, 0, 0, command, isFollower ? awaitedBy : '', 0)
        const reply: Reply = (response) =>
          answered('backlogMs' in response ? response.backlogMs : 0)
        this.#propose(request, command, reply, isFollower ? appended : undefined)
      },
    }
  }

  #propose(
    request: RequestOf<'command'>,
    unstamped: Uint8Array,
    reply: Reply,
    appended?: Appended,
  ): void {
    const { runner, service, server } = this.#parts
    if (server.isSuspended) return
    const command = runner.stamped(unstamped)
    service.handle(command === request.command ? request : { ...request, command }, reply, appended)
  }
}
