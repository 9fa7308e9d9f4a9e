/** The console's requests to its server, and the answers that it keeps up to date. */
import type {
  ActionName,
  AnswerOfCall,
  FailureKind,
  Health,
  ReadName,
  RequestOfCall,
} from '@kontiki/server/internal/console/messages.js'
import { batch, computed, type ReadonlySignal, type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import { tokenHeaders } from '../shared/server.ts'

/** A request that has not succeeded. */
export class RequestError extends Error {
  readonly kind: FailureKind

  constructor(kind: FailureKind, message: string) {
    super(message)
    this.kind = kind
  }
}

export const health: Signal<Health | null> = signal(null)

/** When the server stopped answering; null while it answers. */
export const unreachableSince: Signal<number | null> = signal(null)

/** Why the last request for the health has failed; null if it has succeeded. */
export const healthProblem: Signal<RequestError | null> = signal(null)

/** Why the server denied access. Requests then stop, as repeated wrong passwords block a user. */
export const refusal: Signal<RequestError | null> = signal(null)

/** Whether the keys on the page are up to date. */
export const isCurrent: ReadonlySignal<boolean> = computed(() => {
  return unreachableSince.value === null && health.value?.currentAt === health.value?.at
})

/** Whether the members have a network address, which the animation and a backup need. */
export const hasPort: ReadonlySignal<boolean> = computed(() => {
  return health.value?.members[0]?.address !== null
})

/** Counts the user's actions. Each increment makes the page reload its data. */
export const actionCount: Signal<number> = signal(0)

/** The timeout of a health request. The server can need 1.5 s if a member does not answer. */
const healthTimeoutMs = 2500

const refreshMs = 1000

/** After a slow request, polling pauses for this multiple of the request's duration. */
const pauseFactor = 5

function throwNoAnswer(): never {
  throw new RequestError('noAnswer', 'the server of this console has not answered')
}

/** Sends a request to the console's server. Rejects with a `RequestError`. */
export async function post(name: string, request: object, signal?: AbortSignal): Promise<Response> {
  const settings = {
    method: 'POST',
    headers: tokenHeaders(),
    body: JSON.stringify(request),
    signal: signal ?? null,
  }
  const response = await fetch(`console/${name}`, settings).catch(throwNoAnswer)
  if (response.ok) return response
  const error = await errorOf(response)
  if (response.status === 401) refusal.value = error
  throw error
}

/** A response without `kontiki-failure` is from a proxy. Its body, usually HTML, is not shown. */
async function errorOf(response: Response): Promise<RequestError> {
  const { headers, status } = response
  const kind = headers.get('kontiki-failure') as FailureKind | null
  if (kind !== null) return new RequestError(kind, await response.text().catch(throwNoAnswer))
  const reason = `a proxy has answered with the status ${status}`
  return new RequestError(status === 401 ? 'login' : status < 500 ? 'refused' : 'noAnswer', reason)
}

export async function call<Name extends ReadName>(
  name: Name,
  request: RequestOfCall<Name>,
  signal?: AbortSignal,
): Promise<AnswerOfCall<Name>> {
  return (await post(name, request, signal)).json().catch(throwNoAnswer)
}

/** Performs an action. Its id lets the server recognize a request that the browser has repeated. */
export async function act<Name extends ActionName>(
  name: Name,
  request: RequestOfCall<Name>,
): Promise<void> {
  const actionId = crypto.getRandomValues(new Uint32Array(4)).join('-')
  // Read the body, because a proxy's login page has the status 200 too.
  await (await post(name, { ...request, actionId })).json().catch(throwNoAnswer)
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

/** Resolves when the tab is visible, so that a background tab sends no requests. */
async function untilTabIsVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => {
      document.addEventListener('visibilitychange', resolve, { once: true })
    })
  }
}

/** Keeps `health` up to date. */
export async function pollHealth(): Promise<void> {
  while (refusal.value === null) {
    const askedAt = Date.now()
    try {
      const after = health.value?.number ?? 0
      const answer = await call('health', { after }, AbortSignal.timeout(healthTimeoutMs))
      batch(() => {
        health.value = answer
        unreachableSince.value = null
        healthProblem.value = null
      })
    } catch (error) {
      healthProblem.value = error as RequestError
      unreachableSince.value ??= askedAt
      await sleep(refreshMs)
    }
    await untilTabIsVisible()
  }
}

export interface Live<Answer> {
  /** The latest response; null until the first one arrives, and after an error. */
  readonly answer: Answer | null
  readonly problem: string | null
}

interface Reply<Answer> {
  readonly asked: string
  /** The response, or the one before it if the server has not answered. */
  readonly answer: Answer | null
  readonly error: RequestError | null
}

/** Repeats a request while a component is shown. */
export function useLive<Name extends ReadName>(
  name: Name,
  request: RequestOfCall<Name>,
): Live<AnswerOfCall<Name>> {
  const asked = JSON.stringify(request)
  const [last, setLast] = useState<Reply<AnswerOfCall<Name>> | null>(null)
  useEffect(() => {
    const ended = new AbortController()
    const repeat = async (): Promise<void> => {
      while (!ended.signal.aborted && refusal.value === null) {
        const began = performance.now()
        const { answer, error } = await call(name, request, ended.signal).then(
          (answer) => ({ answer, error: null }),
          (error: RequestError) => ({ answer: null, error }),
        )
        if (ended.signal.aborted) return
        setLast((before) => {
          const isKept = error?.kind === 'noAnswer' && before?.asked === asked
          return { asked, answer: isKept ? before.answer : answer, error }
        })
        await sleep(
          Math.max(refreshMs, Math.min(pauseFactor * (performance.now() - began), 10_000)),
        )
        await untilTabIsVisible()
      }
    }
    void repeat()
    return () => ended.abort()
  }, [name, asked, actionCount.value, isCurrent.value])
  if (last?.asked !== asked) return { answer: null, problem: null }
  // An earlier response is shown only while the whole page is marked as old.
  const isShown = last.error === null || (last.answer !== null && unreachableSince.value !== null)
  return isShown
    ? { answer: last.answer, problem: null }
    : { answer: null, problem: last.error.message }
}
