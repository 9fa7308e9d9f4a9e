/** The client for Python, from Debian's package python3-etcd3. It uses gRPC's library in C. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { openMember } from './client.ts'
import { outputOf } from './real-etcd.ts'

const python = '/usr/bin/python3'

const program = `
import etcd3, sys
client = etcd3.client('127.0.0.1', int(sys.argv[1]))
events, cancel = client.watch('color')
lease = client.lease(600)
client.put('color', 'green' * 100000, lease)
print(len(client.get('color')[0]), lease.refresh()[0].TTL)
lease.revoke()
print(type(next(events)).__name__, type(next(events)).__name__)
cancel()
with client.lock('job') as lock:
    print(lock.is_acquired())
`

test('the client for Python reads, writes, watches and locks', async ({ skip, onTestFinished }) => {
  skip(spawnSync(python, ['-c', 'import etcd3']).status !== 0, 'python3-etcd3 is not installed')
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  const output = await outputOf(python, '-c', program, String(port))
  expect(output).toBe('500000 600\nPutEvent DeleteEvent\nTrue\n')
})
