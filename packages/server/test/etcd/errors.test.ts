/** The translation of the cluster's errors for clients of etcd. */
import { KontikiError } from 'kontiki'
import { expect, test } from 'vitest'
import { etcdErrorOf } from '../../src/etcd/services/errors.ts'

test.each([
  ['notApplied', 'database space exceeded'],
  ['unknown', 'request timed out'],
] as const)('a full disk with the outcome %s becomes "%s"', (outcome, text) => {
  expect(String(etcdErrorOf(new KontikiError('DISK_FULL', outcome, 'full')))).toContain(text)
})
