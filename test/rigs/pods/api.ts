/** The API of Kubernetes, through `kubectl proxy` on the sandbox's own loopback address. */
import { once } from 'node:events'
import { get } from 'node:http'
import { createInterface } from 'node:readline'
import type { ApiObject } from './objects.ts'

export const proxyPort = 8001
const proxy = `http://127.0.0.1:${proxyPort}`

/** Sends a request for a path of the core API. Resolves to null if the object does not exist. */
export async function call<Answer>(
  method: 'GET' | 'POST' | 'PATCH' | 'DELETE',
  path: string,
  body?: object,
): Promise<Answer | null> {
  const type = method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json'
  const request = { method, headers: { 'content-type': type }, body: JSON.stringify(body) }
  const response = await fetch(`${proxy}/api/v1/${path}`, request)
  const text = await response.text()
  if (response.status === 404) return null
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
  return JSON.parse(text)
}

/** Returns the objects of one kind by their uids. A watch keeps the map current. */
export async function watch<Item extends ApiObject>(
  path: string,
  onEvent?: (item: Item, type: 'ADDED' | 'MODIFIED' | 'DELETED') => void,
): Promise<ReadonlyMap<string, Item>> {
  const items = new Map<string, Item>()
  const query = 'watch=true&resourceVersion=0&timeoutSeconds=86400'
  const [input] = await once(get(`${proxy}${path}?${query}`), 'response')
  const lines = createInterface({ input })
  lines.on('line', (line) => {
    const { type, object } = JSON.parse(line)
    if (type === 'DELETED') items.delete(object.metadata.uid)
    else items.set(object.metadata.uid, object)
    onEvent?.(object, type)
  })
  lines.on('close', () => {
    throw new Error(`the watch of ${path} has ended`)
  })
  return items
}
