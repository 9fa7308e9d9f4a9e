// What the cluster's owner and the attacker have in common: addresses, and requests to etcd's API.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { json } from 'node:stream/consumers'
import { credentialsOf } from 'kontiki/internal/api/settings/index.js'

export const hosts = { a: '10.0.0.1', b: '10.0.0.2', c: '10.0.0.3' }
export const attackerHost = '10.0.0.66'
export const port = 5001
export const etcdPort = 2379

/** The attacker uses this only to recognize its success. */
export const secret = 'the combination of the safe'

export function ip(words) {
  execFileSync('ip', words.split(' '))
}

const encoded = (text) => Buffer.from(text).toString('base64')

async function post(host, tls, path, body) {
  const keys = { ...credentialsOf(tls)?.serverOptions, rejectUnauthorized: false }
  const options = { ...keys, host, port: etcdPort, path, method: 'POST', agent: false }
  const request = (tls === undefined ? http : https).request(options).on('error', () => {})
  const [response] = await once(request.end(JSON.stringify(body)), 'response')
  const answer = await json(response)
  if (response.statusCode !== 200) throw new Error(answer.message)
  return answer
}

export function put(host, tls, key, value) {
  return post(host, tls, '/v3/kv/put', { key: encoded(key), value: encoded(value) })
}

export async function get(host, tls, key, more = {}) {
  const { kvs } = await post(host, tls, '/v3/kv/range', { key: encoded(key), ...more })
  return kvs && Buffer.from(kvs[0].value, 'base64').toString()
}
