/**
 * Notes whether a test file has started a process or a thread. These run the build and not the
 * sources, so `scripts/test.mjs` repeats such a run if the build was out of date.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll } from 'vitest'

const channels = ['child_process', 'worker_threads']
let hasStartedProgram = false

function noteStart(): void {
  hasStartedProgram = true
}

for (const channel of channels) subscribe(channel, noteStart)

// biome-ignore lint/correctness/noEmptyPattern: Vitest reads the names of fixtures from it.
afterAll(({}, file) => {
  for (const channel of channels) unsubscribe(channel, noteStart)
  Object.assign(file.meta, { hasStartedProgram })
})
