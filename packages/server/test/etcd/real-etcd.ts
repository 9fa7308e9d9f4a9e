/** etcd itself, for tests that compare Kontiki with it. They are skipped if it is not installed. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, type TestContext } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { JsonClient } from './json.ts'

export function isInstalled(program: string): boolean {
  return spawnSync(program, ['--help']).error === undefined
}

export function requireEtcd({ skip }: TestContext): void {
  skip(!isInstalled('etcd') || !isInstalled('etcdctl'), 'etcd and etcdctl are not installed')
}

/** The program that checks and restores snapshots. It is a separate one since etcd 3.5. */
export const etcdutl: string = isInstalled('etcdutl') ? 'etcdutl' : 'etcdctl'

/** Runs a program that must succeed, and returns its output. */
export async function outputOf(...command: string[]): Promise<string> {
  const { status, stdout, stderr } = await new Program(command).ended
  expect(status, stderr).toBe(0)
  return stdout
}

/** Starts etcd until the end of the test, without data or with that of a snapshot. */
export async function startRealEtcd(snapshot?: string): Promise<JsonClient> {
  const folder = mkdtempSync(join(tmpdir(), 'real-etcd-'))
  const [port, peerPort] = (await freePorts(2)) as [number, number]
  const client = new JsonClient(port)
  const peerUrl = `http://127.0.0.1:${peerPort}`
  const member = [
    ...['--name', 'a', '--data-dir', join(folder, 'data')],
    ...['--initial-cluster', `a=${peerUrl}`, '--initial-advertise-peer-urls', peerUrl],
  ]
  if (snapshot !== undefined) await outputOf(etcdutl, 'snapshot', 'restore', snapshot, ...member)
  const etcd = new Program([
    ...['etcd', ...member, '--listen-peer-urls', peerUrl],
    ...['--listen-client-urls', client.url, '--advertise-client-urls', client.url],
  ])
  onTestFinished(async () => {
    await etcd.kill()
    rmSync(folder, { recursive: true })
  })
  await etcd.says(/ready to serve client requests/)
  return client
}
