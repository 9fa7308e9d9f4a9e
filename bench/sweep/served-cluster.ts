/** Servers of `kontiki serve`, and the calls of etcd's JSON gateway that find a follower. */
import { equal } from 'node:assert/strict'
import { connect } from 'node:net'
import { freePorts, type Program } from '@kontiki/testing/internal/process/index.js'
import { kontiki } from './programs.ts'
import { listOf, until } from './repetition.ts'
import type { Trial } from './trial.ts'

export const authToken = '5d1c8e7a2b9f40c6a3e8d17b64f0925ce1a7b3d9'

/** A member of Kontiki or of etcd. */
export interface GatewayMember {
  readonly name: string
  readonly clientUrl: string
  startAgain(): void
  stop(signal: 'SIGKILL'): Promise<void>
}

export class ServedMember implements GatewayMember {
  readonly name: string
  readonly address: string
  readonly clientUrl: string
  readonly sqlPort: number
  readonly #trial: Trial
  #flags: readonly string[] = []
  #program: Program | null = null

  /** The name is also that of the data directory. */
  static async named(trial: Trial, name: string): Promise<ServedMember> {
    return new ServedMember(trial, name, await freePorts(3))
  }

  private constructor(trial: Trial, name: string, [raft, etcd, sql]: readonly number[]) {
    this.#trial = trial
    this.name = name
    this.address = `127.0.0.1:${raft}`
    this.clientUrl = `http://127.0.0.1:${etcd}`
    this.sqlPort = sql as number
  }

  start(servers: readonly ServedMember[], ...flags: readonly string[]): void {
    this.#flags = [
      `--id=${this.name}`,
      `--servers=${servers.map(({ name, address }) => `${name}=${address}`).join()}`,
      `--data-dir=${this.name}`,
      `--etcd-listen=${new URL(this.clientUrl).host}`,
      ...flags,
    ]
    this.startAgain()
  }

  startAgain(): void {
    const command = kontiki('serve', ...this.#flags)
    this.#program = this.#trial.start(command, { KONTIKI_AUTH_TOKEN: authToken })
  }

  async stop(): Promise<void> {
    await this.#program?.kill()
  }
}

/** Starts a new cluster. The names of its members begin with `name`. */
export async function startServed(
  trial: Trial,
  name: string,
  hasSql: boolean,
): Promise<ServedMember[]> {
  const named = (at: number) => ServedMember.named(trial, `${name}${at}`)
  const members = await Promise.all(listOf(trial.members, named))
  for (const member of members) {
    member.start(members, '--bootstrap', ...(hasSql ? [`--sql-listen=${member.sqlPort}`] : []))
  }
  if (hasSql) await Promise.all(members.map(({ sqlPort }) => untilOpen(sqlPort)))
  return members
}

/** Starts a new cluster, and returns a follower or the only member. */
export async function serve(trial: Trial, name: string, hasSql: boolean): Promise<ServedMember> {
  return followerAmong(await startServed(trial, name, hasSql))
}

/** Waits until all members know a leader. Returns a follower, or the only member. */
export async function followerAmong<Member extends GatewayMember>(
  members: readonly Member[],
): Promise<Member> {
  let follower = members[0] as Member
  for (const member of members) {
    await until(`${member.name} knows a leader`, async () => {
      const { header, leader = '0' } = await callGateway(member, 'maintenance/status', {})
      if (leader === '0') return false
      if (leader !== header.member_id) follower = member
      return true
    })
  }
  return follower
}

interface GatewayAnswer {
  readonly header: { readonly member_id: string }
  readonly leader?: string
  readonly count?: string
  readonly message?: string
}

export async function callGateway(
  { clientUrl }: GatewayMember,
  method: string,
  request: object,
): Promise<GatewayAnswer> {
  const body = JSON.stringify(request)
  const response = await fetch(`${clientUrl}/v3/${method}`, { method: 'POST', body })
  const answer = (await response.json()) as GatewayAnswer
  equal(response.status, 200, answer.message)
  return answer
}

export function untilOpen(port: number): Promise<void> {
  const isOpen = (): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect(port, '127.0.0.1', () => {
        socket.destroy()
        resolve(true)
      })
      socket.on('error', () => resolve(false))
    })
  return until(`the port ${port} is open`, isOpen)
}
