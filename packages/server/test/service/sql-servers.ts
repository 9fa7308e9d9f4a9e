/** Servers with `--sql-listen`. */
import { freePorts, type Program } from '@kontiki/testing/internal/process/index.js'
import { onTestFinished } from 'vitest'
import { token, urlOf } from '../../../../test/harness/sql-requests.ts'
import { Store } from '../store.ts'

export const withToken: NodeJS.ProcessEnv = { KONTIKI_AUTH_TOKEN: token }

export async function makeStore(...names: string[]): Promise<Store> {
  const store = await Store.make(names)
  onTestFinished(() => store.remove())
  return store
}

export interface SqlServer {
  readonly program: Program
  readonly url: string
  /** The URL of etcd's API, which also has the probes and the metrics. */
  readonly etcd: string
}

export async function startWithSql(
  store: Store,
  name: string,
  ...more: string[]
): Promise<SqlServer> {
  const etcd = `127.0.0.1:${await freePorts(1)}`
  const flags = ['--sql-listen', '0', '--etcd-listen', etcd, ...more]
  const program = await store.startIn(withToken, name, ...flags)
  return { program, url: await urlOf(program), etcd: `http://${etcd}` }
}

export function startThree(
  store: Store,
  ...flags: string[]
): Promise<[SqlServer, SqlServer, SqlServer]> {
  const start = (name: string) => startWithSql(store, name, ...flags)
  return Promise.all([start('a'), start('b'), start('c')])
}

export async function get(url: string): Promise<string> {
  return await (await fetch(url)).text()
}
