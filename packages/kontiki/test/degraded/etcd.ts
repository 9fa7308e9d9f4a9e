/** Calls the handlers of etcd's API without a port, so that they also run in simulated time. */
import { memberOf, RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { decode, encode } from '../../../server/src/etcd/protocol/messages.ts'
import { EtcdBackend } from '../../../server/src/etcd/services/backend.ts'
import { keyValueMethods } from '../../../server/src/etcd/services/key-values.ts'
import type { Caller } from './service.ts'

export function hasEtcdApi(store: Caller): boolean {
  return memberOf(store) instanceof RunningStore
}

/** Puts a value, and returns what a second put reports as the previous one. */
export async function putAndReadByEtcd(store: Caller, name: string, text: string): Promise<string> {
  const path = '/etcdserverpb.KV/Put'
  const methods = keyValueMethods(new EtcdBackend(memberOf(store) as RunningStore), Infinity)
  const { unary } = methods[path] as {
    unary(request: Uint8Array, call: object): Promise<Uint8Array>
  }
  const call = { path, header: () => undefined, signal: new AbortController().signal }
  const request = { key: Buffer.from(name), value: Buffer.from(text) }
  await unary(encode('PutRequest', request), call)
  const response = await unary(encode('PutRequest', { ...request, prev_kv: true }), call)
  return Buffer.from(decode('PutResponse', response).prev_kv?.value ?? []).toString()
}
