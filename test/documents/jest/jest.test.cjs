// Runs the checks with Jest.
const checks = require('./checks.cjs')

const library = {
  ...require('kontiki'),
  ...require('kontiki/console'),
  ...require('kontiki/sqlite'),
}
checks(globalThis, jest, library, require('kontiki/testing'))

test('each entry loads', () => {
  const { exports } = require('kontiki/package.json')
  const entries = Object.keys(exports).filter((key) => exports[key].types !== undefined)
  expect(entries).toContain('./sqlite')
  for (const key of entries) expect(require(`kontiki${key.slice(1)}`)).not.toEqual({})
})
