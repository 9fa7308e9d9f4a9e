/** Passwords and tokens, with a hash that takes no time. */
import { expect, test } from 'vitest'
import { newSecret, Passwords, Tokens } from '../../src/store/access/logins.ts'

const user = { kind: 'user', name: 'root', passwordRevision: 1 } as const
const rootWith = (passwordHash: string) =>
  new Map([['root', { passwordHash, passwordRevision: 1, roles: [] }]])

function state() {
  return {
    isEnabled: true,
    revision: 1,
    secret: newSecret(),
    users: rootWith('right'),
    roles: new Map(),
  }
}

function counted() {
  const world = { now: 0, hashes: 0 }
  const repeat = async (password: string): Promise<string> => {
    world.hashes += 1
    return password
  }
  const otherHashes = { accepts: () => true, repeat }
  const passwords = new Passwords(state(), { otherHashes }, () => world.now)
  const check = (password: string, address = 'here', name = 'root') => {
    return passwords.check(name, password, address).catch(({ code }) => code)
  }
  return { world, check }
}

test('clusters with the same data accept only their own tokens', () => {
  const access = state()
  const tokensOf = (id: string) => Object.assign(new Tokens(access), { clusterId: () => id })
  const token = tokensOf('staging').issue(user)
  expect(tokensOf('staging').check(token)).toEqual(user)
  expect(() => tokensOf('production').check(token)).toThrow('not valid')
})

test('ten wrong passwords block a user at one address for a minute', async () => {
  const { world, check } = counted()
  expect(await check('right')).toEqual(user)
  await Promise.all(Array.from({ length: 50 }, (_, guess) => check(`${guess}`)))
  expect(world.hashes).toBe(11)
  expect(await check('right')).toBe('tooManyLogins')
  expect(await check('right', 'elsewhere')).toEqual(user)
  world.now = 60_000
  expect(await check('right')).toEqual(user)
})

test('a hundred wrong passwords block an address', async () => {
  const { check } = counted()
  for (let name = 0; name < 100; name++)
    expect(await check('guess', 'here', `${name}`)).toBe('wrongPassword')
  expect(await check('right')).toBe('tooManyLogins')
})

test.each([
  ['2001:db8::1', '2001:db8::a:b:c:d', '2001:db8:0:1::1'],
  ['2001::5:a:b:c:d', '2001:0:0:5::', '2001::6:a:b:c:d'],
  ['::ffff:10.0.0.1', '10.0.0.1', '::ffff:10.0.0.2'],
])('wrong passwords from %s block %s, but not %s', async (address, same, other) => {
  const { check } = counted()
  for (let guess = 0; guess < 10; guess++) await check('guess', address)
  expect([await check('right', same), await check('right', other)]).toEqual(['tooManyLogins', user])
})

test('the guesses of a few addresses hardly delay a login from another', async () => {
  const { world, check } = counted()
  const guesses = Array.from({ length: 900 }, (_, at) => check('guess', `${at % 3}`, `${at}`))
  expect(await check('right')).toEqual(user)
  expect(world.hashes).toBeLessThan(8)
  await Promise.all(guesses)
  expect(world.hashes).toBe(3 * 100 + 1)
})

test('all users of a store can log in at once from one address, and no more', async () => {
  const names = Array.from({ length: 10_002 }, (_, at) => `${at}`)
  const users = new Map(
    names.map((name) => [name, { passwordHash: name, passwordRevision: 1, roles: [] }]),
  )
  const otherHashes = { accepts: () => true, repeat: async (password: string) => password }
  const passwords = new Passwords({ ...state(), users }, { otherHashes })
  const logins = await Promise.allSettled(names.map((name) => passwords.check(name, name, 'here')))
  // One login is being checked while the others wait.
  expect(logins.findIndex(({ status }) => status === 'rejected')).toBe(10_001)
})

test('many clients with the right password need one hash', async () => {
  const { world, check } = counted()
  const logins = await Promise.all(Array.from({ length: 300 }, () => check('right')))
  expect([logins, world.hashes]).toEqual([Array(300).fill(user), 1])
})

test('a repeated wrong password needs one hash, and counts each time', async () => {
  const { world, check } = counted()
  for (let attempt = 0; attempt < 10; attempt++) expect(await check('old')).toBe('wrongPassword')
  expect([await check('old'), world.hashes]).toEqual(['tooManyLogins', 1])
})

test('a token is valid on every member, until it is not used for some time', () => {
  let now = 0
  const access = state()
  const token = new Tokens(access, () => now).issue(user)
  const other = new Tokens(access, () => now)
  for (now of [300_000, 600_000]) expect(other.check(token)).toEqual(user)
  now += 300_001
  expect(() => other.check(token)).toThrow('not valid')
})

test('a stream keeps its token alive, but does not revive it', () => {
  let now = 0
  const tokens = new Tokens(state(), () => now, 1000)
  const token = tokens.issue(user)
  tokens.check(token)
  for (now of [1000, 2000, 3000]) tokens.renew(token)
  expect(tokens.check(token)).toEqual(user)
  now += 1001
  tokens.renew(token)
  expect(() => tokens.check(token)).toThrow('not valid')
})

test('a token in use outlasts any number of other logins', () => {
  let now = 0
  const tokens = new Tokens(state(), () => now, 1000)
  const token = tokens.issue(user)
  for (; now <= 50_500; now++) tokens.check(now % 500 === 0 ? token : tokens.issue(user))
  expect(tokens.check(token)).toEqual(user)
})

test('a token that is not renewed expires while it is used', () => {
  let now = 0
  const tokens = new Tokens(state(), () => now, 1000, false)
  const token = tokens.issue(user)
  for (now of [500, 1000]) expect(tokens.check(token)).toEqual(user)
  now += 1
  expect(() => tokens.check(token)).toThrow('not valid')
})

test('a token is refused if it is changed, foreign, or older than the password of root', () => {
  const access = state()
  const tokens = new Tokens(access)
  const [token, proof] = [tokens.issue(user), tokens.memberProof]
  for (const wrong of ['', `2${token}`, `${token}.`, proof, new Tokens(state()).issue(user)]) {
    expect(() => tokens.check(wrong)).toThrow('not valid')
  }
  expect([tokens.check(token), tokens.isMemberProof(proof)]).toEqual([user, true])
  Object.assign(access, { revision: 2, users: rootWith('new') })
  expect(() => tokens.check(token)).toThrow('not valid')
  expect(tokens.isMemberProof(proof)).toBe(false)
  expect(new Tokens({ ...access, secret: '' }).isMemberProof('')).toBe(false)
})
