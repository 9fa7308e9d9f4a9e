// Two instances on two mounts of one folder, which share no sockets, like two hosts. It needs Linux
// and bindfs. ROUNDS sets the number of faults. The database needs Node 24.
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'

const rounds = Number(process.env.ROUNDS ?? 3)
const faults = ['pause', 'kill', 'overlap', 'pause', 'short pause'] as const
const built = (name: string) => new URL(`../../../${name}/dist/index.js`, import.meta.url)

// The store counts by a read and a write under a lock, so two holders would repeat a number.
const programs = {
  store: `import { openStore } from '${built('kontiki')}'
    const store = await openStore({ dataDir: 'data', timeoutMs: 60000 })
    store.server.on('error', ({ message }) => (console.error(message), process.exitCode = 1))
    const count = async () => {
      const next = ((await store.get('count'))?.value ?? 0) + 1
      await store.put('count', next)
      console.log(next)
    }
    for (;;) await store.lock('count', count, { ttl: '3s' }).catch((error) => {
      if (process.exitCode === 1) throw error
    })`,
  database: `import { openDatabase } from '${built('sqlite')}'
    const migrations = ['CREATE TABLE t (n INTEGER PRIMARY KEY)']
    const db = await openDatabase({ dataDir: 'data', migrations, timeoutMs: 60000 })
    db.server.on('error', ({ message }) => console.error(message))
    const insert = () => db.run('INSERT INTO t VALUES (NULL)')
    try {
      for (;;) console.log(Number((await insert()).lastInsertRowid))
    } finally {
      await db.close()
    }`,
}

/** Returns two mounts of a new folder, or fewer if this machine cannot mount. */
function mountTwice(): string[] {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-mounts-'))
  const [volume = '', ...points] = ['volume', 'a', 'b'].map((name) => join(folder, name))
  for (const path of [volume, ...points]) mkdirSync(path)
  const mounts = points.filter((point) => {
    return spawnSync('bindfs', ['--no-allow-other', volume, point]).status === 0
  })
  onTestFinished(() => {
    for (const mount of mounts) execFileSync('fusermount', ['-uz', mount])
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  return mounts
}

async function writes(program: Program): Promise<void> {
  const { length } = program.stdout
  await program
    .find('more writes', () => program.stdout.length > length + 40 || null)
    .catch(() => {
      throw new Error(`an instance does not write: ${program.stderr}`)
    })
}

test.for(['store', 'database'] as const)(
  'a %s that moves between hosts loses no acknowledged write',
  { timeout: rounds * 90_000 },
  async (kind, { skip }) => {
    skip(kind === 'database' && Number.parseInt(process.versions.node, 10) < 24, 'needs Node 24')
    const mounts = mountTwice()
    skip(mounts.length < 2, 'needs Linux and bindfs')
    const started: Program[] = []
    onTestFinished(async () => void (await Promise.all(started.map((one) => one.kill()))))
    const start = (cwd = ''): Program => {
      const command = [process.execPath, '--input-type=module', '-e', programs[kind]]
      const program = new Program(command, { cwd, hasGroup: true })
      started.push(program)
      return program
    }
    let holder = start(mounts[0])
    await writes(holder)
    for (let round = 0; round < rounds; round++) {
      const fault = faults[round % faults.length]
      if (fault !== 'overlap') holder.signal(fault === 'kill' ? 'SIGKILL' : 'SIGSTOP')
      const next = start(mounts[1])
      if (fault === 'pause' || fault === 'kill') {
        await writes(next)
        holder.signal('SIGCONT')
        const { stderr } = await holder.end()
        // The check of the lock or that of the start record may be the first to run.
        const noticed = `taken over by process ${next.child.pid}|another process has started with`
        if (fault === 'pause') expect(stderr).toMatch(new RegExp(noticed))
        holder = next
        mounts.reverse()
      } else {
        setTimeout((paused) => paused.signal('SIGCONT'), 3000, holder)
        expect((await next.end()).stderr).toContain(`in use by process ${holder.child.pid} on `)
      }
      await writes(holder)
    }
    await holder.kill()
    await writes(start(mounts[0]))
    const counts = started.flatMap(({ stdout }) => stdout.split('\n').slice(0, -1).map(Number))
    expect(counts.filter((count, i) => !(count > (counts[i - 1] ?? 0)))).toEqual([])
    expect(started.map(({ stderr }) => stderr).join('')).not.toMatch(/DAMAGE|damaged/)
  },
)
