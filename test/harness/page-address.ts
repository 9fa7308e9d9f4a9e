/** The address of the console of `kontiki serve --page`. */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Program } from './running.ts'

/** Waits until a server that runs in `folder` has opened its console, and returns the address. */
export async function pageAddress(server: Program, folder: string): Promise<string> {
  const [, file = ''] = /in (\S+page-url)/.exec(await server.says(/showing the cluster/)) ?? []
  return readFileSync(resolve(folder, file), 'utf8').trim()
}
