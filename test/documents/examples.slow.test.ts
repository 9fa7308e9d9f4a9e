/**
 * Every program in examples/ that embeds servers runs, prints the output in examples/README.md, and
 * ends by itself. The others, which need servers, are at least listed there.
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { runNode } from '../harness/running.ts'
import { freePorts } from '../harness/waiting.ts'
import { root } from '../tidy/tree.ts'
import { linkedProject } from './pages.ts'
import { withoutTypes } from './without-types.ts'

const folder = join(root, 'examples')
const readme = readFileSync(join(folder, 'README.md'), 'utf8')

/** The output of the program in the README. */
function printedBy(file: string): string {
  const printed = readme.split(`## [${file}](${file})`)[1]?.match(/```\n([\s\S]*?)```/)?.[1]
  if (printed === undefined) throw new Error(`examples/README.md does not show ${file}`)
  return printed
}

const files = readdirSync(folder).filter((file) => file.endsWith('.mjs'))

function textOf(file: string): string {
  return readFileSync(join(folder, file), 'utf8')
}

const programs = files.filter((file) => textOf(file).includes("from 'kontiki'"))

describe('examples', () => {
  test('are listed, and no two of them use the same ports', () => {
    expect(programs.length).toBeGreaterThanOrEqual(4)
    for (const file of files) expect(readme).toContain(`[${file}](${file})`)
    const ports = programs.map((file) => /PORTS \?\? '([\d,]+)'/.exec(textOf(file))?.[1])
    expect(new Set(ports).size).toBe(programs.length)
    expect(ports).not.toContain(undefined)
  })

  test('raft-alone.mts', async () => {
    const path = join(linkedProject(), 'main.mjs')
    writeFileSync(path, withoutTypes(textOf('raft-alone.mts')))
    const ended = await runNode([path], { PORTS: (await freePorts(3)).join(',') })
    expect(ended).toMatchObject({ status: 0, stdout: printedBy('raft-alone.mts'), stderr: '' })
  })

  test.each(programs)('%s', async (file) => {
    const ports = (await freePorts(3)).join(',')
    const ended = await runNode([join(folder, file)], { PORTS: ports })
    expect(ended).toMatchObject({ status: 0, stdout: printedBy(file), stderr: '' })
  })
})
