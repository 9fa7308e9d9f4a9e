/** Describes the machine of a run. Results are only meaningful together with it. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus, loadavg, release, totalmem, type } from 'node:os'

export function machine(directory) {
  const processors = cpus()
  const manifest = readFileSync(new URL('../../packages/kontiki/package.json', import.meta.url))
  const commit = outputOf(import.meta.dirname, 'git', 'describe', '--always', '--dirty')
  const [device, kind] = outputOf('.', 'df', '-T', directory).split('\n').at(-1).split(/\s+/)
  return {
    cpu: `${processors.length} x ${processors[0]?.model.trim() ?? 'unknown'}`,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    system: `${type()} ${release()}`,
    node: process.version,
    nodeStartMs: Math.min(...Array.from({ length: 3 }, timeOfEmptyProgram)),
    kontiki: `${JSON.parse(manifest).version} ${commit}`.trim(),
    disk: kind === undefined ? 'unknown' : `${kind} on ${device}`,
    loadBefore: loadavg().map((load) => Number(load.toFixed(2))),
    at: new Date().toISOString(),
  }
}

/** Builds of Node differ in this time, which is part of every restart in the results. */
function timeOfEmptyProgram() {
  const startMs = performance.now()
  spawnSync(process.execPath, ['--eval', ''])
  return Math.round(performance.now() - startMs)
}

/** Returns the output of a program, or '' if it fails. */
function outputOf(cwd, program, ...args) {
  const { status, stdout } = spawnSync(program, args, { encoding: 'utf8', cwd })
  return status === 0 ? stdout.trim() : ''
}
