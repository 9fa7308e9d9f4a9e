/** A member that serves one input of large-requests.ts, and prints its results as JSON. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { defineDatabase } from '@kontiki/sqlite'
import { libsqlHandler } from '@kontiki/sqlite/libsql'
import { openStore } from 'kontiki'
import type { Row } from '../load/benchmark.js'

const [folder = '', kind = ''] = process.argv.slice(2)
const input = join(folder, 'input')
const dataDir = join(folder, 'data')
const migrations = ['CREATE TABLE guests (id INTEGER PRIMARY KEY, name TEXT, mail TEXT)']
const machines = { db: defineDatabase({ migrations }) }
const store = await openStore({ dataDir, machines, timeoutMs: 120_000 })
await store.ready()
const handler = libsqlHandler(store.machines.db)
// Node loads its classes for `fetch` at their first use, which takes longer than most turns.
await handler(new Request('http://kontiki.invalid/v2'))

const rows: Row[] = []
const startMs = cpuMs()
let lastMs = startMs
let longestMs = 0
const timer = setInterval(endTurn, 1)
let isAnswered = false
const longestPut = putUntilAnswer()
const sentAt = performance.now()
await (kind.startsWith('shell') ? importByShell() : sendRequest())
isAnswered = true
const durationMs = performance.now() - sentAt
endTurn()
clearInterval(timer)
rows.push(
  { what: `${kind}: time`, value: durationMs, unit: 'ms' },
  { what: `${kind}: longest put meanwhile`, value: await longestPut, unit: 'ms' },
  { what: `${kind}: longest turn`, value: longestMs, unit: 'ms of CPU' },
  { what: `${kind}: all turns`, value: lastMs - startMs, unit: 'ms of CPU' },
  { what: `${kind}: peak memory`, value: process.resourceUsage().maxRSS / 1024, unit: 'MiB' },
)
await store.close()
process.stdout.write(JSON.stringify(rows))

function cpuMs(): number {
  const { user, system } = (process as unknown as Node24).threadCpuUsage()
  return (user + system) / 1000
}

interface Node24 {
  threadCpuUsage(): NodeJS.CpuUsage
}

function endTurn(): void {
  const nowMs = cpuMs()
  longestMs = Math.max(longestMs, nowMs - lastMs)
  lastMs = nowMs
}

/** Keys and SQL share one log, so a put waits while a long write is applied. */
async function putUntilAnswer(): Promise<number> {
  let longestPutMs = 0
  while (!isAnswered) {
    const putAt = performance.now()
    await store.put('key', 'value')
    longestPutMs = Math.max(longestPutMs, performance.now() - putAt)
    await sleep(50)
  }
  return longestPutMs
}

async function sendRequest(): Promise<void> {
  const init = { method: 'POST', body: createReadStream(input), duplex: 'half' } as const
  const response = await handler(new Request('http://kontiki.invalid/v2/pipeline', init))
  for await (const chunk of response.body ?? []) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length)
    const errorAt = bytes.indexOf('message')
    if (errorAt !== -1) throw new Error(bytes.toString('utf8', errorAt, errorAt + 300))
  }
}

async function importByShell(): Promise<void> {
  const command = fileURLToPath(new URL('../../bin/kontiki.js', import.meta.url))
  const printPeak = "process.on('exit', () => console.log('peak', process.resourceUsage().maxRSS))"
  const args = [`--import=data:text/javascript,${printPeak}`, command, 'sql', '--data-dir', dataDir]
  const shell = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  createReadStream(input).pipe(shell.stdin)
  const [output, [status]] = await Promise.all([text(shell.stdout), once(shell, 'exit')])
  if (status !== 0) throw new Error(`the shell has ended with status ${status}`)
  const peakKiB = Number(/peak (\d+)/.exec(output)?.[1])
  rows.push({ what: `${kind}: peak memory of the shell`, value: peakKiB / 1024, unit: 'MiB' })
}
