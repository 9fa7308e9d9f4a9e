/** The reasons that a client reports if a server with TLS refuses it. */
import { appendFileSync, cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openClient, openStore } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { writeCertificates } from '../../src/certificates/authority.ts'

test('a refused client reports that TLS or its certificate is the likely reason', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-tls-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = (name: string): string => join(folder, name)
  writeCertificates(path('ours'), [{ name: 'a', host: '127.0.0.1' }], 1)
  const store = await openStore({
    id: 'a',
    servers: 'a=127.0.0.1:0',
    storage: 'memory',
    tls: path('ours/a'),
  })
  onTestFinished(() => store.close())
  const reasonsOf = (tls?: string): string[] => {
    const reasons: string[] = []
    const client = openClient({
      servers: store.server.address,
      tls,
      trace: (event) => event.kind === 'lost' && reasons.push(event.reason),
    })
    onTestFinished(() => client.close())
    client.query(null).catch(() => {})
    return reasons
  }
  writeCertificates(path('theirs'), [{ name: 'app' }], 1)
  cpSync(path('theirs/app'), path('both'), { recursive: true })
  appendFileSync(path('both/ca.crt'), readFileSync(path('ours/a/ca.crt')))
  const [plain, foreign] = [reasonsOf(), reasonsOf(path('both'))]
  const patience = { timeout: 20_000 }
  await expect.poll(() => plain.join(), patience).toContain('it may require TLS')
  await expect.poll(() => foreign.join(), patience).toContain("not trust the client's certificate")
})
