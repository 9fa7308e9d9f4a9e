/** The servers whose port is open to other hosts, or whose secret can be guessed. */
import type { ClusterView } from './cluster-view.ts'

interface SecurityProblem {
  /** A few words for the console's health line. */
  readonly title: string
  /** The affected servers, the effect and the remedy. */
  readonly text: string
}

const descriptions = {
  OPEN_PORT: {
    title: 'Open port',
    advice:
      'any host that reaches the port has full access; set secret or tls, or insecure in a ' +
      'network that you trust (docs/operations/tls.md#close-an-open-cluster)',
  },
  WEAK_SECRET: {
    title: 'Weak secret',
    advice:
      'any program that guesses it has full access; read the warning in the log, and change to a ' +
      'random secret in steps (docs/operations/tls.md#replace-a-weak-secret)',
  },
}

export function securityProblems({ servers }: ClusterView): SecurityProblem[] {
  return Object.entries(descriptions).flatMap(([code, { title, advice }]) => {
    const ids = servers.filter(({ status }) => status?.securityWarning === code).map(({ id }) => id)
    if (ids.length === 0) return []
    return { title, text: `${title.toLowerCase()} on ${ids.join(', ')}: ${advice}` }
  })
}
