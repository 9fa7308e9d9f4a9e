/** Requests to a server's port for libSQL's clients. */
import type { Program } from '@kontiki/testing/internal/process/index.js'

export const token = '5d0b7e39c1a84f62b9e07c3d48a1f6e2'

interface Result {
  readonly error?: object
  readonly response?: { readonly result?: { readonly rows: { readonly value: unknown }[][] } }
}

/** Sends one request on a new stream. Resolves with the values of its rows, or throws its error. */
export async function send(url: string, request: object, authToken = token): Promise<unknown[]> {
  const response = await fetch(`${url}/v3/pipeline`, {
    method: 'POST',
    headers: { authorization: `Bearer ${authToken}` },
    body: JSON.stringify({ requests: [request, { type: 'close' }] }),
  })
  const body = (await response.json()) as { results?: Result[] }
  const result = body.results?.[0] ?? { error: body }
  if (result.error) throw Object.assign(new Error(), result.error)
  return result.response?.result?.rows.flat().map(({ value }) => value) ?? []
}

export function execute(url: string, sql: string, authToken = token): Promise<unknown[]> {
  return send(url, { type: 'execute', stmt: { sql } }, authToken)
}

export async function urlOf(server: Program): Promise<string> {
  return (await server.says(/serving the clients of libSQL/)).replace(/.* at /, '')
}
