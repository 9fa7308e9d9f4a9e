/** `/readyz` at the port for libSQL's clients, by which a load balancer leaves a server. */
import type { Handler } from './libsql-http.ts'
import { type LibsqlPort, openLibsqlPort, type PortSettings } from './libsql-port.ts'

/** Only a request that has taken this long is worth a look at the server's health. */
const slowRequestMs = 1000

/** How long the refusal of a request may take when the server stops. */
const noticeGraceMs = 1000

/**
 * Answers the probe without a token, and passes other requests on. The probe sends no query: a long
 * write would delay it on all servers at once, and the load balancer would leave them all.
 */
export function withReadinessProbe(handler: Handler, problem: () => string | null): Handler {
  return async (request) => {
    if (isProbe(request)) {
      const reason = problem()
      return new Response(`${reason ?? 'ok'}\n`, { status: reason === null ? 200 : 503 })
    }
    const beganAt = performance.now()
    const response = await handler(request)
    // A Service of Kubernetes moves only new connections away from a pod that is not ready.
    const isSlow = performance.now() - beganAt >= slowRequestMs
    if (isSlow && problem() !== null) response.headers.set('connection', 'close')
    return response
  }
}

/**
 * Closes a port, and waits up to `graceMs` for its running requests. A load balancer would take a
 * closed port for a crash, and cut those requests. So a second listener reports the stop meanwhile.
 */
export async function closeWithNotice(
  port: LibsqlPort,
  settings: PortSettings,
  graceMs: number,
): Promise<void> {
  const closed = port.close(graceMs)
  const listen = port.address
  const notice = openLibsqlPort(reportStop, { ...settings, listen }).catch((error: Error) => {
    settings.warn(error.message)
    return null
  })
  await closed
  await (await notice)?.close(noticeGraceMs)
}

/** deploy/haproxy.cfg depends on the probe's text, and on a status that nothing else uses. */
async function reportStop(request: Request): Promise<Response> {
  const headers = { connection: 'close' }
  if (isProbe(request)) return new Response('stopping\n', { status: 503, headers })
  // A client that is still sending would see only a broken connection.
  for await (const _ of request.body ?? []);
  const message = 'this server is stopping, and has not applied the request; use another server'
  return Response.json({ code: 'CLOSED', message, error: message }, { status: 425, headers })
}

function isProbe({ method, url }: Request): boolean {
  return (method === 'GET' || method === 'HEAD') && new URL(url).pathname === '/readyz'
}
