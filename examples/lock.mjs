// A lock for something outside of the cluster: a ledger in which one program at a time may write.
// Ada's server stops while she has the lock. The lock is released after its time to live, and Bob
// gets it. But a program that was only slow can still assume that it has the lock, and no lock can
// prevent that. Therefore each write contains a fencing token, which is higher each time the lock
// is acquired. The ledger refuses a token below the highest one that it has seen.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openStore } from 'kontiki'

const ledger = {
  highest: 0,
  lines: [],
  write(line, token) {
    if (token < this.highest) return 'refused: the token is too old'
    this.highest = token
    this.lines.push(line)
    return 'written'
  },
}

// In production, each of these members runs in a process of its own.
const [a, b, c] = (process.env.PORTS ?? '7121,7122,7123').split(',')
const servers = { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}`, c: `127.0.0.1:${c}` }
const folder = mkdtempSync(join(tmpdir(), 'lock-'))
const [ada, bob, other] = await Promise.all(
  ['a', 'b', 'c'].map((id) => {
    return openStore({ id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 30_000 })
  }),
)

async function adasWork({ fencingToken, signal }) {
  console.log('Ada has the lock;', ledger.write('from Ada', fencingToken))
  await ada.close()
  console.log('her server has stopped')

  await bob.lock('ledger', (lock) => {
    console.log('Bob has the lock;', ledger.write('from Bob', lock.fencingToken))
  })
  console.log('Ada can see that she has lost the lock:', signal.aborted)
  console.log('if she writes anyway:', ledger.write('from Ada, too late', fencingToken))
}

// The call rejects, because the lock was lost before Ada's work ended.
await ada.lock('ledger', adasWork, { ttl: '1s' }).catch((error) => {
  if (error.code !== 'LOCK_LOST') throw error
})
console.log('the ledger:', ledger.lines.join(', '))

await Promise.all([bob.close(), other.close()])
rmSync(folder, { recursive: true })
