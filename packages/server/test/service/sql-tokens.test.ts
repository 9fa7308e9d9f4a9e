/** The variables with the tokens of libSQL's clients, and the reports of wrong tokens. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { token } from '../../../../test/harness/sql-requests.ts'
import { checkSqlPort } from '../../src/service/port-checks.ts'
import { RefusedTokens, readTokens } from '../../src/service/sql-tokens.ts'

const other = 'Zq3,vX8+kP1/mW6=tB9;rD4:hN7!cJ2_yG5'

function tokensOf(first: string | undefined, second?: string) {
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('KONTIKI_AUTH_TOKEN', first).stubEnv('KONTIKI_SECOND_AUTH_TOKEN', second)
  return readTokens()
}

test.each([
  [token, undefined, [token]],
  [token.slice(0, 16), undefined, [token.slice(0, 16)]],
  [` ${token}\r\n`, '', [token]],
  [`"${token}"`, '""', [token, `"${token}"`]],
  [other, `${token}\n`, [other, token]],
])('the variables %j and %j give the tokens %j', (first, second, accepted) => {
  expect(tokensOf(first, second)).toEqual({ accepted, weak: null })
})

test.each([
  ['changeme', 'has fewer than 16 characters'],
  [token.slice(0, 15), 'has fewer than 16 characters'],
  ['$SQL_TOKEN', 'has fewer than 16 characters'],
  ['$'.concat('{THE_TOKEN_OF_THE_DATABASE_IN_PRODUCTION}'), 'not expanded'],
  ['ab'.repeat(20), 'a simple pattern'],
])('the token %j is weak, and its description does not show it', (weak, finding) => {
  const tokens = tokensOf(token, weak)
  expect(tokens.accepted).toEqual([token, weak])
  const flags = { listen: { host: '127.0.0.1', port: 0 }, clusterHasTls: false }
  const open = (): void => checkSqlPort(flags, tokens, '--cert-file')
  expect(open).toThrow(new RegExp(`^KONTIKI_SECOND_AUTH_TOKEN is easy to guess: .*${finding}`))
  expect(tokens.weak?.reason).not.toContain(weak)
})

test('a token that no header can carry is refused', () => {
  expect(() => tokensOf(token, 'two words')).toThrow(/^KONTIKI_SECOND_AUTH_TOKEN must be/)
})

test('all refusals are counted, and one is reported each minute', () => {
  const lines: string[] = []
  const refused = new RefusedTokens((line) => lines.push(line))
  for (let ms = 0; ms < 100_000; ms++) refused.add('10.0.0.7', ms)
  expect(refused.count).toBe(100_000)
  expect(lines).toEqual([
    'refused a request from 10.0.0.7: its token is missing or wrong (1 since the start)',
    'refused a request from 10.0.0.7: its token is missing or wrong (60001 since the start)',
  ])
})
