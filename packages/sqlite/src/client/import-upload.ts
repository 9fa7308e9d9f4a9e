/** Sends a SQLite file through the log in parts, and lets it replace the database. */
import { randomUUID } from 'node:crypto'
import { createReadStream, statSync } from 'node:fs'
import { type Deadline, pipelined } from 'kontiki/internal/api/calls/index.js'
import { warnOnce } from 'kontiki/internal/api/settings/index.js'
import { sizeText } from 'kontiki/internal/base/space.js'
import type { Command } from '../engine/commands.ts'
import { decodeResponse, encode } from '../engine/values.ts'
import type { Route } from './route.ts'

const partBytes = 512 * 1024

/** A step of an import that takes this long may be waiting for disk space. */
const slowStepMs = 5000

/** The timeout applies to each step. */
export async function uploadFile(
  route: Route,
  path: string,
  { timeoutMs, signal }: Deadline['settings'],
  onProgress?: (bytes: number, totalBytes: number) => void,
): Promise<void> {
  const id = randomUUID()
  const totalBytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  const space = sizeText(4 * totalBytes, Math.ceil)
  const need = `the import of ${path} needs about ${space} of free space on each member`
  const propose = async (command: Command, inFlight: number): Promise<void> => {
    const settings = { timeoutMs: inFlight * timeoutMs, signal }
    decodeResponse(await explainingSpace(route, need, route.propose(encode(command), settings)))
  }
  let sentBytes = 0
  const sendPart = async (part: Buffer, inFlight: number): Promise<number> => {
    const offset = sentBytes
    sentBytes += part.length
    await propose(['part', id, offset, part], inFlight)
    return offset + part.length
  }
  // The first part deletes those of earlier imports. It is sent alone, so no other overtakes it.
  const parts = createReadStream(path, { highWaterMark: partBytes })
  for await (const bytes of pipelined(parts, sendPart, route.runtime)) {
    onProgress?.(bytes, Math.max(bytes, totalBytes))
  }
  await propose(['import', id, sentBytes], 1)
}

/** Reports the needed space if a step is slow, or a disk is full. */
async function explainingSpace<Result>(
  { runtime }: Route,
  need: string,
  step: Promise<Result>,
): Promise<Result> {
  const cancelTimer = runtime.after(slowStepMs, () => {
    warnOnce('KONTIKI_SLOW_IMPORT', `a step has taken ${slowStepMs} ms; ${need}`)
  })
  try {
    return await step
  } catch (error) {
    const failure = error as NodeJS.ErrnoException
    if (failure.code === 'DISK_FULL') failure.message += `; ${need}`
    throw error
  } finally {
    cancelTimer()
  }
}
