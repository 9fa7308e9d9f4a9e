/** `--host-whitelist` and `--cors`: which requests over HTTP a member answers. */
import type { IncomingMessage, RequestListener } from 'node:http'

/** The hosts and origins that may send HTTP requests. An empty list, or `*`, allows all. */
export interface AllowedRequests {
  /** The allowed `Host` headers of requests without TLS. The check prevents DNS rebinding. */
  readonly hosts?: readonly string[]
  /** The origins of web pages that may read the version, the health and the metrics. */
  readonly origins?: readonly string[]
}

/** Returns a listener that passes allowed requests to `answer`, and refuses all others. */
export function withHostAndOriginChecks(
  { hosts = [], origins = [] }: AllowedRequests,
  answer: RequestListener,
): RequestListener {
  const refusalOf = ({ headers, socket }: IncomingMessage): [number, string] | null => {
    const host = (headers.host ?? `${headers[':authority'] ?? ''}`).replace(/:\d+$/, '')
    if (!('encrypted' in socket) && !allows(hosts, host)) {
      return [421, 'the host of this request is not in --host-whitelist\n']
    }
    if (headers.origin === undefined || allows(origins, headers.origin)) return null
    return [403, 'the origin of this request is not in --cors\n']
  }
  return (request, response) => {
    const refusal = refusalOf(request)
    if (refusal === null) return answer(request, response)
    response.writeHead(refusal[0], { 'content-type': 'text/plain' }).end(refusal[1])
  }
}

function allows(list: readonly string[], name: string): boolean {
  const plain = (text: string): string => text.toLowerCase().replace(/[[\]]|\/$/g, '')
  return list.length === 0 || list.some((one) => one === '*' || plain(one) === plain(name))
}
