/** Three processes of the service, and the steps that a platform takes with them. */
import { expect, onTestFinished } from 'vitest'
import { Program } from '../../harness/running.ts'
import { waitFor } from '../../harness/waiting.ts'
import { Balancer } from './balancer.ts'

export const instances = [0, 1, 2]
export const secret = '5b0e7d91c3a8f4265d17e9b08c4fa362'

export class Fleet {
  readonly balancer: Balancer
  /** All processes so far, including those that have ended. */
  readonly programs: Program[] = []
  /** The addresses of the members. */
  readonly addresses: string[]
  readonly #current: Program[] = []
  readonly #project: string
  readonly #httpPorts: number[]
  readonly #paymentsUrl: string

  /** The fleet needs six ports. Each instance appends its number to `paymentsUrl`. */
  constructor(project: string, ports: readonly number[], paymentsUrl: string) {
    this.#project = project
    this.#httpPorts = ports.slice(0, 3)
    this.addresses = ports.slice(3).map((port) => `127.0.0.1:${port}`)
    this.#paymentsUrl = paymentsUrl
    this.balancer = new Balancer(this.#httpPorts)
    onTestFinished(async () => void (await Promise.all(this.programs.map((one) => one.kill()))))
  }

  /** Resolves when the balancer uses the instance. Rejects with its errors if it exits before. */
  async start(instance: number, version: string): Promise<void> {
    const env = {
      NODE_ENV: 'production',
      NODE_COMPILE_CACHE: 'compile-cache',
      HOST: '127.0.0.1',
      PORT: String(this.#httpPorts[instance]),
      DATA: `data-${instance}`,
      DISCOVER: this.addresses.join(),
      LISTEN: this.addresses[instance],
      KONTIKI_SECRET: secret,
      SESSION_SECRET: 'c41f9a07e6b2d8533a7c10fe94d5b826',
      PAYMENTS_URL: `${this.#paymentsUrl}/${instance}`,
      REQUESTS_PER_MINUTE: '10000',
      DRAIN_MS: '3000',
    }
    const name = `instance ${instance} (${version})`
    const options = { name, cwd: this.#project, env }
    const program = new Program([process.execPath, `${version}/main.ts`], options)
    this.programs.push(program)
    this.#current[instance] = program
    await waitFor(`${name} is ready`, () => this.#isReady(instance) || !program.isRunning)
    if (!program.isRunning) throw new Error(`${name} ended ${program.death}\n${program.stderr}`)
  }

  async stop(instance: number, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#current[instance]?.signal(signal)
    const ended = await this.#current[instance]?.end(45_000)
    expect(ended?.status, ended?.stderr).toBe(signal === 'SIGTERM' ? 0 : null)
    await waitFor('the balancer removes the instance', () => !this.#isReady(instance))
  }

  /** Replaces one instance after another. Rejects at the first instance that does not start. */
  async deploy(version: string): Promise<void> {
    for (const instance of instances) {
      await this.stop(instance, 'SIGTERM')
      await this.start(instance, version)
    }
  }

  /** The warnings and errors of all processes, from Fastify's log and from standard error. */
  get complaints(): string[] {
    return this.programs.flatMap(({ name, stdout, errors }) => {
      const logged = stdout.split('\n').filter((line) => /^{"level":[456]0/.test(line))
      return [...logged, ...errors].map((line) => `${name}: ${line}`)
    })
  }

  #isReady(instance: number): boolean {
    return this.balancer.ready.has(Number(this.#httpPorts[instance]))
  }
}
