// Prints the comment at the top of a script if the script was called with --help.
import { readFileSync } from 'node:fs'

/** Ends the process after the help. `script` is the script's `import.meta.url`. */
export function helpIfAsked(script) {
  if (!process.argv.includes('--help')) return
  const [comment] = readFileSync(new URL(script), 'utf8').split(/^(?!\/\/)/m)
  console.log(comment.replace(/^\/\/ ?/gm, '').trimEnd())
  process.exit(0)
}
