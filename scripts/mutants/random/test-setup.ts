/** Records the coverage of each test file. Vitest runs this module before each file. */
import { relative } from 'node:path'
import { afterAll, expect } from 'vitest'
import { beginCoverage } from './probes.ts'

const record = beginCoverage()
const file = relative(process.cwd(), expect.getState().testPath ?? '').replaceAll('\\', '/')
afterAll(() => record(file))
