/** Checks the database of a stopped member, for `kontiki inspect` and `recover`. */
import { constants, copyFileSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isOutOfSpace, noSpaceText } from 'kontiki/internal/base/space.js'
import { removeAbandoned } from 'kontiki/internal/cluster/disk/index.js'
import { isDamage } from 'kontiki/internal/consensus/state-machine/index.js'
import { checksumOf } from '../engine/checksum.ts'
import { Engine, internalTablesSql } from '../engine/engine.ts'
import { realEngineRuntime } from '../engine/engine-runtime.ts'
import { codeOf } from '../sql/errors.ts'
import { Jobs } from './jobs.ts'

export type DatabaseCheck =
  /** `index` and `seed` identify the file's last entry, and `sum` is the checksum of its rows. */
  | {
      readonly kind: 'intact'
      readonly index: number
      readonly seed: Uint8Array
      readonly sum: string
    }
  /** `damaged`: a server could still open the file. `unusable`: it could not. */
  | { readonly kind: 'unusable' | 'damaged' | 'unchecked'; readonly problem: string }

/** Returns null if the folder has no database. Reads a copy, because SQLite changes its files. */
export function checkStoppedFile(folder: string): DatabaseCheck | null {
  const names = readdirSync(folder)
  const number = Math.max(...names.map((name) => Number(/^(\d+)\.sqlite/.exec(name)?.[1] ?? 0)))
  if (number < 1) return null
  const name = `${number}.sqlite`
  const database = `the database ${join(folder, name)}`
  let temporary: string | undefined
  let engine: Engine | undefined
  let damage: 'unusable' | 'damaged' = 'unusable'
  try {
    // Remove copies of earlier checks, which a signal can end before they clean up.
    removeAbandoned(tmpdir(), (one) => /^kontiki-check-(\d+)-\w{6}$/.exec(one)?.[1])
    temporary = mkdtempSync(join(tmpdir(), `kontiki-check-${process.pid}-`))
    for (const one of names.filter((one) => one === name || one === `${name}-wal`)) {
      copyFileSync(join(folder, one), join(temporary, one), constants.COPYFILE_FICLONE)
    }
    engine = new Engine(join(temporary, name), { role: 'helper', runtime: realEngineRuntime })
    engine.connection.driver.exec(internalTablesSql)
    engine.connection.refresh()
    const { index, lastSeed: seed } = engine.stored()
    damage = 'damaged'
    const problem = new Jobs(engine).checkPages()
    if (problem !== null) return { kind: 'damaged', problem: problem.split(temporary).join(folder) }
    engine.connection.setRevision2(true)
    return { kind: 'intact', index, seed, sum: checksumOf(engine.connection).toString('hex') }
  } catch (error) {
    if (isOutOfSpace(error)) {
      const { size } = statSync(join(folder, name))
      const problem = noSpaceText(tmpdir(), `a temporary copy of ${database}`, size)
      return { kind: 'unchecked', problem: `${problem}, or set TMPDIR` }
    }
    const { message, code } = error as NodeJS.ErrnoException
    const kind = code === 'EIO' || isDamage({ code: codeOf(error) }) ? damage : 'unchecked'
    return { kind, problem: `${database} cannot be read: ${message}` }
  } finally {
    engine?.connection.close()
    if (temporary !== undefined) rmSync(temporary, { recursive: true, force: true })
  }
}
