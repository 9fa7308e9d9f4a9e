/** `npm run tool -- pods`: the images, the manifests and the manual's commands for Kubernetes. */
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { orAborted } from '@kontiki/testing/internal/process/index.js'
import { report, timed } from './commands.ts'
import { foldersIn } from './folders.ts'
import { installPrograms, missingRequirement } from './installation.ts'
import { type Plan, runStage } from './sandbox.ts'
import { scenarios } from './scenarios.ts'

const usage = `usage: npm run tool -- pods [options] [scenario...]
Builds both Dockerfiles, and runs the manifests and the manual's commands under the control plane of
Kubernetes. It needs root on Debian, and micromamba. See docs/internals/simulation.md.
  --folder DIR     for installed programs, images and logs (~/.cache/kontiki-pods)
  --reuse-images   do not build the images again, even if the code has changed
  --jobs N         scenarios that run at the same time (2)
The scenarios, which all run by default:
${scenarios.map(({ name, summary }) => `  ${name.padEnd(17)}${summary}`).join('\n')}`

/** The exit status that .ci/run counts as a skipped stage. */
const skipped = 77

interface Settings extends Plan {
  readonly folder: string
  readonly reusesImages: boolean
}

function readArguments(): Settings {
  const options = {
    folder: { type: 'string', default: join(homedir(), '.cache/kontiki-pods') },
    'reuse-images': { type: 'boolean', default: false },
    jobs: { type: 'string', default: '2' },
    help: { type: 'boolean' },
  } as const
  const { values, positionals } = parseArgs({ options, allowPositionals: true })
  if (values.help) {
    console.log(usage)
    process.exit(0)
  }
  const names = scenarios.map(({ name }) => name)
  const unknown = positionals.find((name) => !names.includes(name))
  if (unknown !== undefined) throw new Error(`there is no scenario '${unknown}'; see --help`)
  if (!/^[1-9]$/.test(values.jobs)) throw new Error('--jobs must be a number from 1 to 9')
  const folder = resolve(values.folder)
  // The options of an overlay mount and the file of CoreDNS contain this path unquoted.
  if (!/^[\w./-]+$/.test(folder)) throw new Error('--folder may have only letters, digits and _./-')
  return {
    folder,
    folders: foldersIn(folder),
    reusesImages: values['reuse-images'],
    jobs: Number(values.jobs),
    scenarios: positionals.length > 0 ? positionals : names,
  }
}

/** The check deletes files in its folder, so it refuses a folder that has another use. */
async function claimFolder(folder: string): Promise<void> {
  const mark = join(folder, '.kontiki-pods')
  mkdirSync(folder, { recursive: true })
  if (!existsSync(mark) && readdirSync(folder).length > 0) {
    throw new Error(`${folder} is neither empty nor from an earlier run`)
  }
  writeFileSync(mark, '')
  const { dev, ino } = statSync(folder)
  await once(createServer().listen(`\0kontiki-pods-${dev}-${ino}`), 'listening').catch(() => {
    throw new Error(`another run is using ${folder}`)
  })
}

function remove(folder: string): void {
  rmSync(folder, { recursive: true, force: true, maxRetries: 10 })
}

async function check(settings: Settings, signal: AbortSignal): Promise<boolean> {
  const { folders } = settings
  for (const folder of [folders.logs, folders.scratch]) {
    remove(folder)
    mkdirSync(folder, { mode: 0o700 })
  }
  try {
    await timed('installed the programs', () => orAborted(installPrograms(folders), signal))
    const hasImages = settings.reusesImages && existsSync(folders.images)
    if (!hasImages && !(await runStage('images', settings, signal))) return false
    return await runStage('scenarios', settings, signal)
  } finally {
    remove(folders.scratch)
    report(0, `in all; the logs are in ${folders.logs}`)
  }
}

const interruption = new AbortController()
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.on(name, () => interruption.abort(new Error('interrupted')))
}
try {
  const settings = readArguments()
  const missing = missingRequirement()
  if (missing !== null) {
    console.error(`pods: skipped, because the check needs ${missing}`)
    process.exit(skipped)
  }
  await claimFolder(settings.folder)
  process.exit((await check(settings, interruption.signal)) ? 0 : 1)
} catch (error) {
  console.error(`pods: ${(error as Error).message}`)
  process.exit(1)
}
