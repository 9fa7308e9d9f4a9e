/** The list of scenarios. The longest come first, so that parallel jobs end together. */
import * as app from './app-scenarios.ts'
import type { Namespace } from './namespace.ts'
import * as servers from './server-scenarios.ts'

export interface Scenario {
  readonly name: string
  readonly summary: string
  /** The namespace that the manual's commands need. Default: the name of the scenario. */
  readonly namespace?: string
  /** Rejects if the scenario fails. It can resolve to figures for the report. */
  readonly run: (namespace: Namespace) => Promise<string | undefined>
}

export const scenarios: readonly Scenario[] = [
  {
    name: 'fixed-list',
    summary: 'servers with TLS: a restore, a lost volume and a rollout',
    namespace: 'default',
    run: servers.serveWithList,
  },
  {
    name: 'restore',
    summary: 'the nightly backup replaces the data of six pods',
    run: app.restoreNightlyBackup,
  },
  {
    name: 'rollout',
    summary: 'a rollout of four pods while a voter is down',
    run: app.rollOutWithOnePodDown,
  },
  {
    name: 'two-of-three',
    summary: 'two pods restart while the third is down',
    run: app.restartTwoOfThree,
  },
  {
    name: 'discovery',
    summary: 'servers with discovery: backups, and an interrupted restore',
    run: servers.serveWithDiscovery,
  },
  {
    name: 'five-voters',
    summary: 'a rollout while one of five servers is down, and a lost zone',
    run: servers.loseZoneWithFiveVoters,
  },
  {
    name: 'evictions',
    summary: 'an update of three pods waits for the pod that is down',
    run: app.updateByEvictions,
  },
  {
    name: 'scaling',
    summary: 'from four pods to six, and back',
    run: app.scaleToSixAndBack,
  },
  {
    name: 'lost-volume',
    summary: 'a voter loses its volume',
    run: app.loseVolume,
  },
  {
    name: 'secrets',
    summary: 'no pod starts with a missing or empty secret',
    run: servers.refuseMissingSecrets,
  },
  {
    name: 'early-stop',
    summary: 'a pod stops while its program is still loading',
    run: app.stopWhileLoading,
  },
]
