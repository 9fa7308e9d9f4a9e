/** The checks of a run of programs, each with the guarantee that rests on it. */
import { type Broken, defineChecks } from '../sim/index.ts'

const ofStore = {
  'errors have a cause': 'promises are kept',
  'programs settle': 'liveness',
  'closed is unhealthy': 'promises are kept',
  'counts are unique': 'exactly once',
  'reads are current': 'linearizability',
  'outcomes are true': 'exactly once',
  'results are as known': 'promises are kept',
  'keys expire on time': 'leases last',
  'watches miss nothing': 'watches are complete',
  'observed states exist': 'observe reports the state',
  'leases count as served': 'leases last',
  'the oldest key holds': 'one holder',
  'tokens rise': 'fencing tokens rise',
  'losses are noticed': 'one holder',
  'losses have a cause': 'promises are kept',
  'locks are released': 'close releases locks',
  'slots run once': 'one run in each interval',
  'jobs are kept': 'no job is lost',
  'jobs have one state': 'no job is lost',
  'jobs commit once': 'exactly once',
  'claims are allowed': 'jobs start as allowed',
  'starts are allowed': 'jobs start as allowed',
  'access is refused': 'permissions hold',
  'votes are handed over': 'seats are kept',
  'versions await workers': 'promises are kept',
  'snapshots keep objects': 'one outcome on all servers',
} as const

const ofSql = {
  'queries are current': 'linearizability',
  'transfers are serial': 'serializability',
  'transfers commit once': 'exactly once',
} as const

export type Rule = keyof typeof ofStore | keyof typeof ofSql
export const guarantees: Record<Rule, Broken> = { ...ofStore, ...ofSql }

const checkingStore = defineChecks('programs', Object.keys(ofStore))
const checkingSql = defineChecks('SQL', Object.keys(ofSql))
export const checking = (rule: Rule): boolean => (rule in ofSql ? checkingSql : checkingStore)(rule)
