/** Each address has one spelling. */

import { formatAddress, plainAddress } from 'kontiki/internal/cluster/transport/index.js'
import { expect, test } from 'vitest'
import { canonicalAddress, parseSource } from '../../src/udp/address-book.ts'

test('each address has one spelling', () => {
  expect(canonicalAddress('127.0.0.1')).toBe('127.0.0.1')
  expect(canonicalAddress('2001:DB8:0::0:1')).toBe('2001:db8::1')
  expect(canonicalAddress('::FFFF:192.0.2.1')).toBe('192.0.2.1')
  expect(canonicalAddress('::ffff:c000:201')).toBe('192.0.2.1')
  expect(canonicalAddress('FE80::1%eth0')).toBe('fe80::1%eth0')
  expect(plainAddress('fe80::1%eth0')).toBe('fe80::1')
  expect(plainAddress('::ffff:192.0.2.1')).toBe('192.0.2.1')
  expect(plainAddress('::ffff:c000')).toBe('::ffff:c000')
})

test('a displayed address can be parsed to answer it', () => {
  for (const [address, port] of [
    ['127.0.0.1', 1],
    ['2001:db8::1', 65_535],
    ['fe80::1%eth0', 4711],
  ] as const) {
    expect(parseSource(formatAddress(address, port))).toEqual({ address, port })
  }
  for (const text of ['', 'localhost:80', '127.0.0.1', '127.0.0.1:0', '[::1]:65536', '::1:80x']) {
    expect(parseSource(text)).toBeNull()
  }
})
