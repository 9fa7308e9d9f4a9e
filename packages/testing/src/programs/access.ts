/**
 * Tests access control. A member creates the users, and then the other programs log in. Clients
 * without a permission for a key must never read or write it, whatever state their server is in.
 */
import type { ClientCore } from 'kontiki/internal/consensus/client/index.js'
import { jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import { newSecret } from 'kontiki/internal/store/access/index.js'
import type { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { type AccessChange, everyKey } from 'kontiki/internal/store/machine/index.js'
import { Store } from 'kontiki/internal/store/open-store/index.js'
import { bytesOf } from 'kontiki/internal/store/protocol/index.js'
import type { Workload } from '../sim/index.ts'
import type { SimulatedMember } from '../simulated-member.ts'
import type { Members } from './members.ts'
import { isOwnFailure, tolerate } from './outages.ts'
import type { Stage } from './stage.ts'

const [secretKey, guestKey] = ['secret', 'guest']

const refusalCodes =
  /^(DENIED|permissionDenied|userEmpty|wrongPassword|tooManyLogins|invalidToken)$/

export class AccessControl implements Workload {
  readonly #stage: Stage
  readonly #members: Members
  #isEnabled = false

  constructor(stage: Stage, members: Members) {
    this.#stage = stage
    this.#members = members
  }

  begin(): void {
    const stage = this.#stage
    stage.usersCreated = this.#enable()
    stage.spawn(stage.usersCreated.then(() => this.#tryAccess()))
  }

  pending(): string | null {
    return this.#isEnabled ? null : 'access control is not enabled'
  }

  async #enable(): Promise<void> {
    const change = (make: (member: SimulatedMember) => AccessChange | Promise<AccessChange>) => {
      return this.#retryOnMembers(async (member) =>
        member.propose({ kind: 'access', change: await make(member) }),
      )
    }
    const addUser = async (user: string): Promise<void> => {
      const keys = user === 'guest' ? ({ kind: 'key', key: bytesOf(guestKey) } as const) : everyKey
      await change(async ({ guard }) => ({
        action: 'addUser',
        user,
        passwordHash: await guard.passwords.hash(user),
      }))
      await change(() => ({ action: 'addRole', role: user }))
      await change(() => ({ action: 'grantPermission', role: user, type: 'readWrite', keys }))
      await change(() => ({ action: 'grantRole', user, role: user }))
    }
    await Promise.all(['root', 'app', 'guest'].map(addUser))
    await change(() => ({ action: 'enable', secret: newSecret() }))
    await this.#retryOnMembers((member) => new Store(member, jsonCodec()).put(secretKey, true))
    this.#stage.trace('access control is enabled')
    this.#isEnabled = true
  }

  /** Repeats a call on random members until it succeeds. A call hangs if its member crashes. */
  async #retryOnMembers(call: (member: SimulatedMember) => Promise<unknown>): Promise<void> {
    const stage = this.#stage
    for (; ; await stage.sleep(100)) {
      const [member] = stage.random.shuffle([...this.#members.running.values()])
      const attempt =
        member &&
        call(member).then(
          () => true,
          ({ code }) => /Exists$/.test(code),
        )
      if (await Promise.race([attempt, stage.sleep(1000)])) return
    }
  }

  async #tryAccess(): Promise<void> {
    const stage = this.#stage
    const clients = [
      stage.connect('guest', 'guest'),
      stage.connect('anonymous', null),
      stage.connect('mistaken', 'root', 'a wrong password'),
    ]
    const admin = stage.world.createClient('app', {}, undefined, { user: 'app', password: 'app' })
    for (; !stage.isSettling; await stage.sleep(stage.drawMs(100, 1000))) {
      if (stage.random.chance(0.1)) this.#askForTransfer(admin)
      const client = stage.random.pick([...clients, null])
      const members = [...this.#members.running.values()]
      const attempt = client === null ? this.#useToken() : this.#tryForbiddenKey(client)
      const refused = attempt.catch((error) => {
        if (members.some(({ server }) => isOwnFailure(error, server))) return
        if (!refusalCodes.test(error.code)) throw error
        stage.marks.hit('request without permission refused')
        stage.check('access is refused', null)
      })
      stage.spawn(tolerate(stage, client?.name ?? 'cluster', refused))
    }
  }

  /** Requests a leadership transfer as an ordinary user, which the cluster must refuse. */
  #askForTransfer(client: ClientCore): void {
    client.call('admin', { json: JSON.stringify({ kind: 'transfer', to: null }) }, {}, (result) => {
      if (result.error !== null || JSON.parse(result.json).kind === 'refused') return
      this.#stage.check('access is refused', 'a user other than root transfers the leadership')
    })
  }

  /** Logs in at one member, and uses the token at another, as the clients of etcd's API do. */
  async #useToken(): Promise<void> {
    const { random, marks } = this.#stage
    const [one, other] = random.shuffle([...this.#members.running.values()])
    if (one === undefined || other === undefined) return
    const token = one.guard.tokens.issue(await one.guard.passwords.check('guest', 'guest', 'guest'))
    if (other.guard.tokens.isAhead(token)) await other.guard.refresh()
    const connection = other.actingFor(other.guard.tokens.check(token))
    await new Store(connection, jsonCodec()).put(guestKey, true)
    other.guard.tokens.renew(token)
    marks.hit('token accepted by another member')
    await this.#tryForbiddenKey(connection)
  }

  async #tryForbiddenKey(connection: StoreConnection): Promise<void> {
    const store = new Store(connection, jsonCodec())
    const how = this.#stage.random.pick(['put', 'stale', 'linearizable'] as const)
    const result = await (how === 'put'
      ? store.put(secretKey, false)
      : store.get(secretKey, { consistency: how }))
    // A stale read may find nothing: a lagging server has neither the users nor the key yet.
    if (how === 'stale' && result === null) return
    this.#stage.check('access is refused', `${connection.name} has used ${secretKey} (${how})`)
  }
}
