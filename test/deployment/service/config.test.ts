/** The example service does not start without real secrets. */
import { createHash, randomBytes } from 'node:crypto'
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

let loads = 0

async function configWith(variables: NodeJS.ProcessEnv) {
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const [name, value] of Object.entries({ ...production, ...variables }))
    vi.stubEnv(name, value)
  // A new URL makes Node evaluate the module again.
  return (await import(`${path}?load=${++loads}`)).config
}

test.each([
  undefined,
  '',
  'ThisIsMyVeryLongSecretKeyForTheShop',
  '/run/secrets/k8s/shop2/v1/cluster-secret',
  '0'.repeat(64),
  '0123456789abcdef'.repeat(4),
  'replace-this-with-the-output-of-openssl-rand',
  '/run/secrets/kontiki/production/secret',
  'replace-this-with-the-output-of-openssl-rand\n3f9a1c7e5b2d8046f1a9c3e7b5d20864',
  '$(cat /run/secrets/kontiki-cluster-secret)',
  `# the secret of the production cluster\n${'5e'.repeat(32)}`,
])('the secret %j is refused, and not printed', async (text) => {
  const message = /^SESSION_SECRET must be (set|random; create it with: openssl rand -hex 32)$/
  await expect(configWith({ SESSION_SECRET: text })).rejects.toThrow(message)
})

test('production needs the secret of the cluster', async () => {
  await expect(configWith({ KONTIKI_SECRET: '' })).rejects.toThrow('KONTIKI_SECRET must be set')
})

test('random session secrets are accepted', async () => {
  const bytes = createHash('sha512').update('seed').digest()
  const texts = [
    `${hex}\r\n`,
    `${bytes.toString('base64', 0, 48)}\n${bytes.toString('base64', 48)}\n`,
    bytes.toString('base64url', 0, 24),
    '7c9e6679-7425-40de-944b-e07fc1f90ae7',
  ]
  for (const text of texts) {
    expect((await configWith({ SESSION_SECRET: text })).sessionSecret).toBe(text)
  }
})

test.each(['DISCOVER', 'NODE_ENV'])('without %s, the cluster needs no secret', async (name) => {
  const config = await configWith({ [name]: undefined, KONTIKI_SECRET: undefined })
  expect(config.cluster.secret).toBeUndefined()
})
