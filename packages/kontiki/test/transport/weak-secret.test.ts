/** Which secrets and tokens are weak, and how the setting is split into secrets. */
import { createHash, createHmac } from 'node:crypto'
import { expect, test } from 'vitest'
import { secretsIn } from '../../src/cluster/transport/secret.ts'
import { weaknessOf } from '../../src/cluster/transport/weak-secret.ts'

/** The seeds for each generator. `SEEDS=1000000` measures the rate of false refusals. */
const seedCount = Number(process.env.SEEDS ?? 2000)

function bytesOf(seed: number, length: number): Buffer {
  return createHash('shake256', { outputLength: length }).update(String(seed)).digest()
}

function draw(seed: number, choices: ArrayLike<string>, count: number): string[] {
  const bytes = bytesOf(seed, 2 * count)
  return Array.from({ length: count }, (_, at) => {
    return choices[bytes.readUInt16LE(2 * at) % choices.length] as string
  })
}

function passwordsOf(alphabet: string): (seed: number) => string {
  return (seed) => draw(seed, alphabet, 32 + (seed % 33)).join('')
}

const digits = '0123456789'
const small = 'abcdefghijklmnopqrstuvwxyz'
const capitals = small.toUpperCase()
const alphanumeric = small + capitals + digits
const words =
  `anchor bramble cactus dolphin ember fiddle glacier harbor iodine jigsaw kettle lantern
  marble nutmeg orchid pebble quiver ribbon saddle timber unicorn velvet walnut zipper`.split(/\s+/)

function jwtOf(seed: number): string {
  const parts = [
    { alg: 'HS256', typ: 'JWT' },
    { sub: 'example', iat: 1_700_000_000 + seed },
  ]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${text}.${createHmac('sha256', bytesOf(seed, 32)).update(text).digest('base64url')}`
}

const generators: Record<string, (seed: number) => string> = {
  hex: (seed) => bytesOf(seed, 16 + (seed % 49)).toString('hex'),
  'hex in capitals': passwordsOf(`${digits}ABCDEF`),
  'hex with a label': (seed) => `kontiki-production-${bytesOf(seed, 32).toString('hex')}`,
  base32: (seed) => `${draw(seed, `${capitals}234567`, 52).join('')}====`,
  base64: (seed) => bytesOf(seed, 24 + (seed % 41)).toString('base64'),
  'base64 that begins with a slash': (seed) => `/${bytesOf(seed, 32).toString('base64').slice(1)}`,
  base64url: (seed) => bytesOf(seed, 24 + (seed % 41)).toString('base64url'),
  UUID: (seed) =>
    bytesOf(seed, 15)
      .toString('hex')
      .replace(/(.{8})(.{4})(.{3})(.{3})/, '$1-$2-4$3-a$4-'),
  JWT: jwtOf,
  digits: passwordsOf(digits),
  'small letters': passwordsOf(small),
  'letters and digits': passwordsOf(alphanumeric),
  'a few symbols': passwordsOf(`${alphanumeric}!@#$%^&*`),
  'symbols without capitals': passwordsOf(`${small}${digits}!@#$%^&*(-_=+)`),
  'all symbols': passwordsOf(`${alphanumeric}!"#$%&'()*+,-./:;<=>?@[\\]^_\`{|}~`),
  passphrase: (seed) => draw(seed, words, 8).join('- ._'[seed % 4]),
}

test('no output of the usual generators is refused, as a secret or as a token', () => {
  const refused: string[] = []
  for (const [name, generate] of Object.entries(generators)) {
    for (let seed = 0; seed < seedCount; seed++) {
      const text = generate(seed)
      const weaknesses = [text, ...secretsIn(text)].flatMap((one) => weaknessOf(one) ?? [])
      if (weaknesses.length > 0) refused.push(`${name}, seed ${seed}: ${text} ${weaknesses}`)
    }
  }
  expect(refused).toEqual([])
})

test('no random token of 16 to 31 characters is refused', () => {
  const refused: string[] = []
  for (const [name, generate] of Object.entries(generators)) {
    if (['hex with a label', 'JWT', 'passphrase'].includes(name)) continue
    for (let seed = 0; seed < seedCount; seed++) {
      const text = generate(seed).slice(0, 16 + (seed % 16))
      if (weaknessOf(text) !== null) refused.push(`${name}, seed ${seed}: ${text}`)
    }
  }
  expect(refused).toEqual([])
  // The last one has the syntax of a path by chance.
  for (const text of [bytesOf(0, 16).toString('base64'), 'k3x/9qz2m7vb4hd8']) {
    expect(weaknessOf(text)).toBeNull()
  }
})

test.each([
  ['changeme', 'fewer than 16'],
  ['changeme-changeme', 'a placeholder'],
  ['changeme12345678', 'a placeholder'],
  ['my-secret-token-123', 'a placeholder'],
  ['insert_token_here', 'a placeholder'],
  ['MySuperSecretAuthToken1', 'a placeholder'],
  ['/run/secrets/sql_token', 'a path'],
  [`\${KONTIKI_AUTH_TOKEN}`, 'not expanded'],
  ['<your-auth-token>', 'not expanded'],
  ['0123456789abcdef', 'a simple pattern'],
  ['12345678901234567890', 'a simple pattern'],
  ['hunter2hunter2hunter2', 'a simple pattern'],
])('the short token %s is refused', (text, weakness) => {
  expect(weaknessOf(text)).toContain(weakness)
})

const hex = bytesOf(0, 32).toString('hex')

const mistakes: Record<string, string[]> = {
  'a comment': [
    '# created with: openssl rand -hex 32',
    '#Schlüssel für den Laden vom 3. März',
    '// rotated on 2026-03-01 by the on-call team',
    '; managed by Ansible - do not edit',
    `#${hex}`,
    `#KONTIKI_SECRET=${hex}`,
    '#本番クラスタの共有鍵です。変更するときは運用チームに連絡してください',
  ],
  'a path': [
    '/var/run/secrets/kontiki/cluster-secret',
    '"/run/credentials/shop.service/raft"',
    '/Users/Ada/Projects/Shop/Credentials',
    '../../Config/Credentials/Staging.txt',
    '~/.config/shop/credentials/staging',
    'projects/123456789/secrets/shop/versions/1',
    'C:\\ProgramData\\Shop\\credentials.txt',
    `/nix/store/${hex}-shop`,
    'config/Credentials/Shop/Staging.txt',
    'shop-staging-shared-credential.txt',
  ],
  'a reference that was not resolved': [
    'op://Infrastructure/Shop/credential',
    'arn:aws:secretsmanager:eu-north-1:123456789012:secret:shop-a1B2c3',
    `@Microsoft.KeyVault(SecretUri=https://shop.example.com/secrets/raft/${hex})`,
  ],
  'a variable or command that was not expanded': [
    '$(cat /run/secrets/kontiki_secret)',
    '`head -c 32 /dev/urandom | base64`',
    `\${KONTIKI_SECRET:?make one with openssl rand -hex 32}`,
    `\${SHOP_STAGING_SHARED_CREDENTIAL}`,
    '$SHOP_STAGING_SHARED_RAFT_CREDENTIAL',
    '%SHOP_STAGING_SHARED_CREDENTIAL%',
    '$SHOP_STAGING_SHARED_CREDENTIAL_V2',
    '$CREDENTIALS_DIRECTORY/shop-staging',
    `\${CREDENTIALS_DIRECTORY}/shop-staging`,
    '$(<$CREDENTIALS_DIRECTORY/shop-staging)',
    '%d/shop-staging-shared-credential',
    '%APPDATA%\\Shop\\Credentials\\Staging',
    'process.env.SHOP_STAGING_CREDENTIAL',
    '{{ .Values.shop.credential | quote }}',
  ],
  'a line of a configuration file': [
    'DISCOVER=dns://app.internal:7101',
    'export NODE_OPTIONS=--enable-source-maps',
    'discover: dns://app.internal:7101',
    `KONTIKI_SECRET=${hex}`,
  ],
  'a placeholder': [
    '...                 # from openssl rand -hex 32; only programs with it can connect',
    'this secret is only for development',
    'please-change-me-before-going-live',
    'YOUR_32_CHARACTER_SECRET_GOES_HERE',
    'MySuperSecretPasswordForTheShop2026',
    'ThisIsMyVeryLongSecretKeyForTheClusterOfMyShop',
  ],
  'a simple pattern': [
    'x'.repeat(32),
    '0123456789abcdef'.repeat(4),
    'abcdefghijklmnopqrstuvwxyz123456',
    '00000000-0000-0000-0000-000000000000',
  ],
}

test('comments, paths, unexpanded variables and placeholders are recognized', () => {
  for (const [kind, texts] of Object.entries(mistakes)) {
    for (const text of texts) expect.soft(weaknessOf(text), text).toBe(`looks like ${kind}`)
  }
})

test('wrapped base64 is one secret, also during a change', () => {
  const secret = bytesOf(1, 64).toString('base64')
  for (const width of [64, 76]) {
    for (const end of ['\n', '\r\n']) {
      const wrapped = secret.slice(0, width) + end + secret.slice(width) + end
      expect(secretsIn(wrapped)).toEqual([secret])
      expect(secretsIn(wrapped + hex)).toEqual([secret, hex])
      expect(secretsIn(`${hex},${wrapped}`)).toEqual([hex, secret])
      expect(secretsIn(hex + end + wrapped)).toEqual([hex, secret])
    }
  }
})

test('two lines that are long enough stay two secrets, even if one is a comment', () => {
  const first = bytesOf(1, 48).toString('base64')
  for (const second of [
    bytesOf(2, 24).toString('base64'),
    '# created with: openssl rand -hex 32',
  ]) {
    expect(secretsIn(`${first}\n${second}\n`)).toEqual([first, second])
  }
})

test('a comma separates two secrets, unless it is part of one password', () => {
  const password = 'Zq3,vX8+kP1/mW6=tB9;rD4:hN7!cJ2_yG5'
  expect(secretsIn(password)).toEqual([password])
  expect(secretsIn([password, hex])).toEqual([password, hex])
  expect(secretsIn(`${password}\n${hex}`)).toEqual([password, hex])
  for (const comma of [',', ' , ', ',\n', '\n,']) {
    expect(secretsIn(hex + comma + hex)).toEqual([hex, hex])
  }
  for (const text of [`${hex},`, `,${hex}`, `${hex},short`]) {
    expect(() => secretsIn(text)).toThrow('at least 32 characters')
  }
})

test('a short line is refused with the reason', () => {
  for (const text of [`# shop\n${hex}`, `${hex}\nshop`]) {
    expect(() => secretsIn(text)).toThrow('counts as a secret, even a comment')
  }
})
