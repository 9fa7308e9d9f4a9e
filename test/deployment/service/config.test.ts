/** The example service does not start without real secrets. */
import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'

const path = '../../../examples/service/src/config.ts'
const hex = randomBytes(32).toString('hex')
const production = {
  NODE_ENV: 'production',
  DISCOVER: 'dns://shop:7101',
  PAYMENTS_URL: 'https://payments.example.com',
  KONTIKI_SECRET: hex,
  SESSION_SECRET: hex,
}

async function configWith(variables: NodeJS.ProcessEnv) {
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const [name, value] of Object.entries({ ...production, ...variables }))
    vi.stubEnv(name, value)
  vi.resetModules()
  return (await import(path)).config
}

test.each([
  undefined,
  '',
  'replace-this-with-the-output-of-openssl-rand',
  '/run/secrets/kontiki/production/secret',
  '$(cat /run/secrets/kontiki-cluster-secret)',
  `# the secret of the production cluster\n${'5e'.repeat(32)}`,
])('the secret %j is refused, and not printed', async (text) => {
  for (const name of ['KONTIKI_SECRET', 'SESSION_SECRET']) {
    const message = `^${name} must be (set|random; create it with: openssl rand -hex 32)$`
    await expect(configWith({ [name]: text })).rejects.toThrow(new RegExp(message))
  }
})

test('random secrets are accepted, also two during a rotation', async () => {
  for (const text of [`${hex}\r\n`, `${hex}, ${randomBytes(32).toString('base64')}`]) {
    expect((await configWith({ KONTIKI_SECRET: text })).cluster.secret).toBe(text)
  }
})

test.each(['DISCOVER', 'NODE_ENV'])('without %s, the cluster needs no secret', async (name) => {
  const config = await configWith({ [name]: undefined, KONTIKI_SECRET: undefined })
  expect(config.cluster.secret).toBeUndefined()
})
