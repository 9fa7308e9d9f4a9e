/** Which of several addresses of a server is used. */
import { expect, test } from 'vitest'
import { PeerAddresses } from '../../src/cluster/member/peer-addresses.ts'

function book(given: Readonly<Record<string, string>>): {
  readonly moves: string[]
  readonly where: PeerAddresses
} {
  const moves: string[] = []
  const where = new PeerAddresses('me', new Map(Object.entries(given)), (id, address) => {
    moves.push(`${id} ${address}`)
  })
  return { moves, where }
}

function configured(where: PeerAddresses, addresses: Readonly<Record<string, string>>): void {
  where.configured(new Map(Object.entries(addresses)))
}

test('the addresses in the settings override older ones in the log', () => {
  const { moves, where } = book({ me: 'here', a: 'new' })
  configured(where, { me: 'elsewhere', a: 'old', b: 'only' })
  expect(moves).toEqual(['b only'])
  expect(['me', 'a', 'b', 'c'].map((id) => where.addressOf(id))).toEqual([
    'here',
    'new',
    'only',
    '',
  ])
})

test('a new address in the log overrides the settings, a repeated one does not', () => {
  const { moves, where } = book({ a: 'new', b: 'new' })
  configured(where, { a: 'old', b: 'old' })
  configured(where, { a: 'old', b: 'moved', c: 'added' })
  expect(moves).toEqual(['b moved', 'c added'])
  expect(where.addressOf('a')).toBe('new')
})

test('a server that reports the address in the log is used there, whatever the settings', () => {
  for (const isFirst of [true, false]) {
    const { moves, where } = book({ a: 'old', b: 'through a proxy' })
    if (isFirst) configured(where, { a: 'new', b: 'through a proxy' })
    where.declared('a', 'new')
    where.declared('b', 'itself')
    if (!isFirst) configured(where, { a: 'new', b: 'through a proxy' })
    expect(moves).toEqual(['a new'])
  }
})

test('a server that reports a move is used there, one that only reports its address is not', () => {
  const { moves, where } = book({ a: 'through a proxy' })
  where.declared('a', 'itself')
  where.declared('a', 'itself')
  where.declared('a', '')
  expect(moves).toEqual([])
  where.declared('a', 'moved')
  where.declared('b', 'unheard of')
  expect(moves).toEqual(['a moved', 'b unheard of'])
})
