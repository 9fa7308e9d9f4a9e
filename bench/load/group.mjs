/**
 * A group of processes that run the same program, by default three. Each process receives its
 * number and the ports of all. They answer requests over Node's channel between parent and child:
 * the answer to `{ ask, ... }` is `{ answer }` or `{ problem }`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { freePorts, Program, waitFor } from '@kontiki/testing/internal/process/index.js'

/** Creates a directory for the data of one benchmark, on the disk under test. */
export function makeDirectory(name) {
  return mkdtempSync(join(process.env.KONTIKI_BENCH_DIR ?? tmpdir(), `kontiki-bench-${name}-`))
}

export class Group {
  /** @type {Program[]} */
  members = []
  #asked = 0
  #waiting = new Map()

  /** `program` is a path from the folder bench. */
  static async start(program, settings, count = 3, delayed = undefined) {
    const group = new Group()
    group.program = resolve(import.meta.dirname, '..', program)
    group.directory = makeDirectory('data')
    group.ports = await freePorts(count)
    group.settings = { ...settings, reachedAt: await delayed?.(group.ports) }
    for (let number = 0; number < count; number++) group.#add(number)
    try {
      await group.askAll('start')
    } catch (error) {
      await group.stop()
      throw error
    }
    return group
  }

  /** Restarts a process after it was killed. The changed settings stay for later starts. */
  async restart(number, changes = {}) {
    Object.assign(this.settings, changes)
    await this.members[number].ended
    this.#add(number)
    await this.ask(number, 'start')
  }

  #add(number) {
    const given = { ...this.settings, number, ports: this.ports, directory: this.directory }
    const profiles = process.env.KONTIKI_BENCH_PROFILES
    const flags = profiles ? ['--cpu-prof', `--cpu-prof-dir=${profiles}`] : []
    const command = [process.execPath, ...flags, this.program, JSON.stringify(given)]
    const member = new Program(command, { hasChannel: true, onLine: console.error })
    this.members[number] = member
    member.child.on('message', ({ id, answer, problem }) => {
      if (id === undefined) return
      const waiting = this.#waiting.get(id)
      this.#waiting.delete(id)
      if (problem === undefined) waiting?.resolve(answer)
      else waiting?.reject(new Error(problem))
    })
    void member.ended.then(({ status, signal }) => {
      for (const [id, { reject, of }] of this.#waiting) {
        if (of !== member) continue
        this.#waiting.delete(id)
        reject(new Error(`process ${number} has ended: ${signal ?? status}`))
      }
    })
  }

  ask(number, ask, more = {}) {
    const id = ++this.#asked
    const of = this.members[number]
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve, reject, of })
      of.child.send({ id, ask, ...more }, (error) => error && reject(error))
    })
  }

  /** Asks all processes at once. */
  askAll(ask, more) {
    return Promise.all(this.members.map((_, number) => this.ask(number, ask, more)))
  }

  /** Asks the processes until one answers `true`. Resolves to its number. */
  find(ask) {
    const look = async () => {
      for (let number = 0; number < this.members.length; number++) {
        if ((await this.ask(number, ask)) === true) return number
      }
      return null
    }
    return waitFor(`a process answers true to ${ask}`, look)
  }

  /** Runs an action, and then stops all processes. */
  stopAfter(action) {
    return action().finally(() => this.stop())
  }

  /**
   * Stops all processes. With KONTIKI_BENCH_PROFILES=DIRECTORY, each one exits by itself and writes
   * its CPU profile.
   */
  async stop() {
    const profiled = process.env.KONTIKI_BENCH_PROFILES !== undefined
    for (const member of this.members) {
      if (profiled && member.isRunning) {
        member.child.disconnect()
        await member.ended
      } else await member.kill()
    }
    rmSync(this.directory, { recursive: true, force: true })
  }
}

/**
 * Answers the parent's requests in the child process: `answers[ask](message)` returns the answer.
 */
export function answerParent(answers) {
  process.on('message', async ({ id, ask, ...more }) => {
    try {
      process.send({ id, answer: await answers[ask](more) })
    } catch (error) {
      process.send({ id, problem: error instanceof Error ? error.message : String(error) })
    }
  })
  process.on('disconnect', () => process.exit(0))
}

/** In a child process: the group's settings, and the options that make the process a member. */
export function fromParent() {
  const given = JSON.parse(process.argv[2])
  const { number, ports, reachedAt = ports, directory } = given
  const servers = reachedAt.map((port, at) => `s${at}=127.0.0.1:${port}`).join()
  const [id, listen] = [`s${number}`, `127.0.0.1:${ports[number]}`]
  const place = { id, servers, listen, dataDir: join(directory, id), bootstrap: true }
  return { ...given, place }
}
