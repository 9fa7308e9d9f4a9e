/**
 * Sends pending migrations. Each entry makes every connection parse the whole schema again, so a
 * long list goes in groups. If a group fails for any reason, some scripts go one at a time, and the
 * next group is smaller. So only a single script reports an error, after all before it have run.
 */
import type { OperationSettings } from 'kontiki'
import { encode } from '../engine/values.ts'
import type { Writer } from './writer.ts'

/** A deploy usually has fewer new scripts. On a large database, a group would only time out. */
const groupedPendingMin = 8
const groupScriptsMax = 128
const singlesAfterFailure = 8
const groupLengthMax = 128 * 1024

/** Other writes can run between slow migrations, but not within a group, so it must be brief. */
const groupSettings = { timeoutMs: 2000 }
const noTimeout = { timeoutMs: Number.POSITIVE_INFINITY }

/** Runs the migrations after the first `applied`. Yields the number that have run so far. */
export async function* sendMigrations(
  writer: Pick<Writer, 'write'>,
  migrations: readonly string[],
  applied: number,
): AsyncGenerator<number> {
  let done = applied
  let singlyUntil = migrations.length - done < groupedPendingMin ? migrations.length : 0
  let size = groupScriptsMax
  const send = ([script = '', ...further]: readonly string[], settings: OperationSettings) => {
    const command = ['migrate', done + 1, script, ...further] as const
    return writer.write(command, encode(command), settings)
  }
  while (done < migrations.length) {
    const group = limitedInLength(migrations.slice(done, done + (done < singlyUntil ? 1 : size)))
    const last =
      group.length === 1
        ? await send(group, noTimeout).then(() => done + 1)
        : await send(group, groupSettings).then(Number, () => done)
    if (last === done) {
      singlyUntil = done + singlesAfterFailure
      size = Math.ceil(group.length / 2)
    } else if (done >= singlyUntil) {
      // A server ends a group at a script that needs its own commit, and the rest is sent again.
      size = Math.min(2 * (last - done), groupScriptsMax)
    }
    done = last
    yield done
  }
}

/** Returns the first script, and those after it that fit into a group. */
function limitedInLength(scripts: readonly string[]): readonly string[] {
  let length = 0
  return scripts.filter((script, at) => {
    length += script.length
    return at === 0 || length <= groupLengthMax
  })
}
