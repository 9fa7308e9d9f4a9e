/** A simulated file that grows. It has spare memory, which must never show as its content. */
import { expect, test } from 'vitest'
import { SectorFile } from '../../src/sim/disk/files.ts'

function grownByteByByte(content: readonly number[]): SectorFile {
  const file = new SectorFile(new Uint8Array(0))
  for (const [position, byte] of content.entries()) {
    file.grow(position + 1)
    file.write(Uint8Array.of(byte), position)
  }
  return file
}

test('a file that has grown in steps has exactly what was written', () => {
  const file = grownByteByByte([1, 2, 3, 4, 5])
  expect([...file.read()]).toEqual([1, 2, 3, 4, 5])
  expect(() => file.write(Uint8Array.of(6), 5)).toThrow('a write stays inside its file')
})

test('a truncated file grows with zeros, not with its former content', () => {
  const file = grownByteByByte([1, 2, 3, 4, 5])
  file.cut(2)
  file.grow(4)
  expect([...file.read()]).toEqual([1, 2, 0, 0])
})
