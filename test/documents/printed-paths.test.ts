/** Messages and help texts name pages and headings of the manual, which must exist. */
import { expect, test } from 'vitest'
import { linkViolations } from '../tidy/documents.ts'
import { readText } from '../tidy/tree.ts'

const printedPaths = `
course/alpo.md
course/conformance.md
course/lecture.md
docs/decisions/0060-followers-answer-their-own-calls.md
docs/guide/console.md
docs/guide/deploying.md
docs/guide/etcd.md
docs/guide/libsql.md
docs/guide/queues.md
docs/guide/serve.md
docs/guide/sqlite.md
docs/internals/scenarios.md
docs/internals/simulation.md
docs/internals/snapshots.md
docs/internals/storage-format.md
docs/operations/access.md
docs/operations/data-directories.md
docs/operations/membership.md
docs/operations/monitoring.md
docs/operations/tls.md
docs/operations/tls.md#close-an-open-cluster
docs/operations/tls.md#replace-a-weak-secret
docs/operations/troubleshooting.md#move-to-openstore
docs/operations/upgrades.md
docs/reference/command-line.md
docs/reference/etcd.md
docs/reference/limits.md
docs/reference/monitoring.md
docs/reference/sqlite.md`

/** Messages and manifests that quote the beginning of a heading. */
const quotedHeadings = [
  ['docs/operations/data-directories.md', 'Choose the right data'],
  ['docs/operations/upgrades.md', 'Upgrading to 0.7.0'],
  ['docs/reference/monitoring.md', 'Status of the state machines'],
  ['docs/guide/deploying.md', 'Updating three pods'],
  ['docs/guide/deploying.md', 'How many pods'],
]

test('each page and heading that a message prints exists', () => {
  const links = printedPaths.trim().replace(/^.+$/gm, '[printed]($&)')
  expect(linkViolations({ path: 'printed.md', text: links }, readText)).toEqual([])
})

test.each(quotedHeadings)('%s has or links to the heading "%s"', (path, heading) => {
  expect(readText(path)).toMatch(new RegExp(`(# |\\[)${heading}`))
})

test('the page that KONTIKI_LONG_WRITE names explains skipEntry', () => {
  expect(readText('docs/reference/sqlite.md')).toContain('skipEntry')
})
