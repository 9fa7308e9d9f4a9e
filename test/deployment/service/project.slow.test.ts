/** The checks that come with the example service, from the packed files. */
import { validate } from 'dockerfile-utils'
import { expect, test } from 'vitest'
import { readText } from '../../tidy/tree.ts'
import { installService, runIn } from './project.ts'

test('the types and the tests of the service pass', { timeout: 400_000 }, async (context) => {
  const project = await installService(context)
  expect(await runIn(project, 'npm', 'test')).toMatch(/ pass 11\n/)
})

test('the Dockerfile of the service is valid', () => {
  expect(validate(readText('examples/service/Dockerfile'))).toEqual([])
})
