/** The commands that the scenarios take from the manual. */

/** For each block of commands: its page, and a string that no other block of that page has. */
export const blocks = {
  deployApp: ['guide/deploying.md', 'kubectl apply -f kubernetes-app.yaml'],
  rollOut: ['guide/deploying.md', 'kubectl rollout restart'],
  useEvictions: ['guide/deploying.md', 'OnDelete'],
  evict: ['guide/deploying.md', 'Eviction'],
  replaceVolume: ['guide/deploying.md', 'kubectl delete pvc'],
  deployWithDiscovery: ['guide/serve.md', 'kubernetes-discovery.yaml'],
  deployWithList: ['guide/serve.md', 'for pod in'],
  replaceListedServer: ['guide/serve.md', 'member remove'],
  backUp: ['operations/backup.md', 'kubectl create job'],
  backUpInServer: ['operations/backup.md', 'kubectl exec kontiki-0'],
  download: ['operations/backup.md', 'kubernetes-backups.sh download'],
  restore: ['operations/backup.md', 'kubernetes-backups.sh restore'],
} as const

export type BlockName = keyof typeof blocks

/** Returns a block of commands. `read` returns the content of a file of the repository. */
export function findBlock(name: BlockName, read: (path: string) => string): string {
  const [page, mark] = blocks[name]
  const all = read(`docs/${page}`).match(/(?<=^```sh\n).*?(?=^```$)/gms) ?? []
  const [block, ...others] = all.filter((code) => code.includes(mark))
  if (block !== undefined && others.length === 0) return block
  throw new Error(`docs/${page} must have exactly one block of commands with '${mark}'`)
}
