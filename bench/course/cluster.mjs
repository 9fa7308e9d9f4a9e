/**
 * A cluster of the course's servers, run as users run them: `raftserver` processes in one
 * directory, which receive commands on standard input. Their log files and CPU time are read from
 * outside.
 */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Program, waitFor } from '@kontiki/testing/internal/process/index.js'
import {
  courseCommand,
  fieldsOf,
  listName,
  prepareFolder,
  RaftserverProgram,
} from '../../course/dist/programs/child-server.js'
import { makeDirectory } from '../load/group.mjs'

const withinMs = 30_000

/** Linux reports CPU time in hundredths of a second on all machines. */
const ticksPerSecond = 100

class CourseServer extends RaftserverProgram {
  constructor({ id, port }, directory, more) {
    const profiles = process.env.KONTIKI_BENCH_PROFILES
    const flags = profiles ? ['--cpu-prof', `--cpu-prof-dir=${profiles}`] : []
    const [node, ...words] = courseCommand('raftserver', id, listName, ...more)
    super([node, ...flags, ...words], { cwd: directory })
    this.id = id
    this.port = port
    this.logFile = join(directory, `127.0.0.1-${port}.log`)
  }

  /** Runs a `raftclient` that sends the lines to this server. Resolves when it has ended. */
  async send(lines) {
    const client = new Program(courseCommand('raftclient', this.id))
    client.child.stdin.end(lines.map((line) => `${line}\n`).join(''))
    const { status } = await client.ended
    if (status !== 0) throw new Error(`raftclient has ended ${client.death}`)
  }

  /** Returns the fields of `print`, by name. */
  async print() {
    return Object.fromEntries(fieldsOf(await this.ask('print')))
  }

  /** Returns the CPU time of all threads in seconds, or null if the system does not provide it. */
  get cpuSeconds() {
    try {
      const stat = readFileSync(`/proc/${this.child.pid}/stat`, 'utf8')
      // The process name may contain anything, but ends at the last parenthesis. After it, the
      // twelfth and thirteenth fields are the user and system time.
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond
    } catch {
      return null
    }
  }

  /** With KONTIKI_BENCH_PROFILES, the server exits by itself and writes its CPU profile. */
  async stop() {
    if (!process.env.KONTIKI_BENCH_PROFILES) return this.kill()
    this.type('exit')
    return this.end()
  }
}

export class CourseCluster {
  static async start(count, more = []) {
    const cluster = new CourseCluster()
    cluster.directory = makeDirectory('course')
    const addresses = await prepareFolder(cluster.directory, count)
    cluster.servers = addresses.map((address) => {
      return new CourseServer(address, cluster.directory, more)
    })
    return cluster
  }

  /** Resolves to the number of the leader, as soon as there is one. */
  leader() {
    const look = async () => {
      for (const [number, server] of this.servers.entries()) {
        if ((await server.print()).state === 'leader') return number
      }
      return null
    }
    return waitFor('a raftserver leads', look, withinMs)
  }

  /**
   * Waits until all log files are identical, contain all committed commands, and no longer grow.
   * Returns their number of lines.
   */
  linesOfEqualLogs() {
    let lines = -1
    const look = async () => {
      const before = await Promise.all(this.servers.map((server) => server.print()))
      const files = this.servers.map(({ logFile }) => readFileSync(logFile))
      const after = await Promise.all(this.servers.map((server) => server.print()))
      const indexes = [...before, ...after].flatMap((printed) => [
        printed.commitIndex,
        printed.lastApplied,
      ])
      const isStill = indexes.every((index) => index === indexes[0])
      if (!isStill || !files.every((file) => file.equals(files[0]))) {
        throw new Error(`the files have ${files.map(({ length }) => length).join(', ')} bytes`)
      }
      const linesBefore = lines
      lines = countLines(files[0])
      return lines === linesBefore && lines
    }
    return waitFor('the log files are equal', look, withinMs, 50)
  }

  async stop() {
    await Promise.all(this.servers.map((server) => server.stop()))
    rmSync(this.directory, { recursive: true, force: true })
  }
}

export function countLines(bytes) {
  let lines = 0
  for (let at = bytes.indexOf(10); at !== -1; at = bytes.indexOf(10, at + 1)) lines++
  return lines
}
