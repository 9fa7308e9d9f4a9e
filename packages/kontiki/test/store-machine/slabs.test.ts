/** An idle store returns released slabs to the system, also when its code is bundled. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { build } from 'rolldown'
import { expect, test } from 'vitest'

const program = `
  const slabs = new store.Slabs(store.slabUnits)
  const parts = [slabs.take(store.slabUnits)]
  globalThis.registry = new FinalizationRegistry((text) => {
    console.log(text)
    clearInterval(ticks)
  })
  registry.register(parts[0].slab.memory, 'collected')
  const ticks = setInterval(() => {
    if (parts.length === 0) return slabs.collect()
    // After two collections the slab is old, and only a full collection can free it.
    gc()
    gc()
    slabs.release(parts.pop(), store.slabUnits)
  }, 10)
`

test.each([false, true])('a bundle frees a released slab; minified: %s', async (minify) => {
  const { output } = await build({
    input: join(import.meta.dirname, '../../src/store/machine/slabs.ts'),
    write: false,
    output: { format: 'iife', name: 'store', minify },
  })
  const printed = execFileSync(process.execPath, ['--expose-gc', '--no-memory-reducer'], {
    input: `${output[0].code};${program}`,
    encoding: 'utf8',
    timeout: 20_000,
  })
  expect(printed).toBe('collected\n')
})
