/**
 * A member as a program. Each input line names a method of the database and its argument, in JSON.
 * The program prints each result as a line, and closes the member at the end of the input.
 * It imports the build, because loading the sources would take most of the test's time.
 */
import { createInterface } from 'node:readline'
import { openDatabase } from '../../dist/index.js'

const db = await openDatabase(JSON.parse(process.argv[2]))
for await (const line of createInterface(process.stdin)) {
  const [method, argument] = JSON.parse(line)
  const result = await db[method](argument)
  process.stdout.write(`${JSON.stringify(result ?? null)}\n`)
}
await db.close()
