// Mutants of TLS. list.mjs describes the fields. The simulator has no TLS, so tests catch them.

const file = 'packages/kontiki/src/cluster/transport/tls.ts'
const tests = ['packages/server/test/service/tls.test.ts']
const testsOfFlags = ['packages/server/test/etcd-program/tls.slow.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfTls = [
  {
    name: 'tls-accepts-any-client',
    file,
    replace: 'requestCert, rejectUnauthorized: true }',
    by: 'requestCert, rejectUnauthorized: false }',
    bug: 'a server asks for a certificate, and accepts a connection without a valid one',
    tests,
  },
  {
    name: 'tls-trusts-any-server',
    file,
    replace: 'checksServers ?? true',
    by: 'checksServers ?? false',
    bug: 'requests and entries are sent to a server of another authority',
    tests,
  },
  {
    name: 'tls-client-as-member',
    file,
    replace: 'certificate.ext_key_usage?.includes(serverAuth) !== true',
    by: 'certificate.ext_key_usage === undefined',
    bug: 'the certificate of a client is enough to act as a server',
    tests,
  },
  {
    name: 'tls-without-the-host',
    file,
    replace: 'return otherHost ?? (problem',
    by: 'return (problem',
    bug: "with etcd's flags, the certificate of one host is accepted for another",
    tests: testsOfFlags,
  },
  {
    name: 'tls-unreadable-list-revokes-nothing',
    file,
    replace: '      return `could not be checked',
    by: '      return null && `could not be checked',
    bug: 'revoked certificates are accepted while their list is damaged',
    tests: testsOfFlags,
  },
]
