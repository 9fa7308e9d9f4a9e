/** Benchmark of what TLS costs: the puts of `kv`, with it and without it. */
import { rmSync } from 'node:fs'
import { writeCertificates } from '../packages/server/dist/certificates/authority.js'
import * as kv from './kv.mjs'
import { makeDirectory } from './load/group.mjs'

export const about = 'the puts of kv, without TLS and with it on all connections'

export async function run(settings) {
  const certificates = makeDirectory('certs')
  const servers = ['s1', 's2', 's3'].map((name) => ({ name, host: '127.0.0.1' }))
  const measure = async (name, more) => {
    const rows = await kv.run({ ...settings, kinds: ['put'], ...more })
    return rows.map((row) => ({ ...row, what: row.what.replace('kv', name) }))
  }
  try {
    writeCertificates(certificates, [...servers, { name: 'client' }], 1)
    return [...(await measure('plain', {})), ...(await measure('tls', { certificates }))]
  } finally {
    rmSync(certificates, { recursive: true })
  }
}
