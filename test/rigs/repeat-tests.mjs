// Checks whether the tests pass every time. `npm run tool -- repeat-tests 20` runs `npm test` 20
// times, every second time next to a process that keeps one core busy. It prints the duration, the
// counts and the failed tests of each run. The exit status is 0 if all runs passed. Arguments after
// the number go to `npm test`: `npm run tool -- repeat-tests 5 --slow`.
import { spawn, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { helpIfAsked } from '../../scripts/help.mjs'

helpIfAsked(import.meta.url)

const root = join(import.meta.dirname, '../..')
const [count = '20', ...args] = process.argv.slice(2)
if (!(Number(count) > 0)) {
  console.error('usage: npm run tool -- repeat-tests [NUMBER] [arguments of npm test]')
  process.exit(2)
}

const options = { cwd: root, stdio: ['ignore', 'pipe', 'inherit'], maxBuffer: Infinity }
let passes = 0
for (let run = 1; run <= Number(count); run++) {
  const isBusy = run % 2 === 0
  const busy = isBusy ? spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' }) : null
  const startedAt = performance.now()
  const { stdout, status } = spawnSync('npm', ['test', '--silent', '--', ...args], options)
  const seconds = Math.round((performance.now() - startedAt) / 1000)
  busy?.kill('SIGKILL')
  if (status === 0) passes += 1
  const lines = stdout.toString().trimEnd().split('\n')
  const machine = isBusy ? 'one core busy' : 'idle machine'
  console.log(`run ${run}, ${machine}: ${seconds} s, ${lines.at(-1)}`)
  // Prints each failed test, with its message from the next line.
  for (const [i, line] of lines.entries()) {
    if (line.startsWith('FAIL ')) console.log(`  ${line}\n  ${lines[i + 1]}`)
  }
}
console.log(`${passes} of ${count} runs passed`)
process.exit(passes === Number(count) ? 0 : 1)
