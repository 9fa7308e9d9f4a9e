/** The commands that the scenarios take from the manual. */
const page = 'docs/operations/kubernetes.md';
/** For each block of commands, a string that no other block of the page has. */
export const blocks = {
    deployApp: 'kubectl apply -f kubernetes-app.yaml',
    rollOut: 'kubectl rollout restart',
    useEvictions: 'OnDelete',
    evict: 'Eviction',
    replaceVolume: 'kubectl delete pvc',
    deployWithDiscovery: 'kubernetes-discovery.yaml',
    deployWithList: 'for pod in',
    replaceListedServer: 'member remove',
    backUp: 'kubectl create job',
    backUpInServer: 'now.backup',
    download: 'kubernetes-backups.sh download',
    restore: 'kubernetes-backups.sh restore',
};
/** Returns a block of commands. `read` returns the content of a file of the repository. */
export function findBlock(name, read) {
    const mark = blocks[name];
    const all = read(page).match(/(?<=^```sh\n).*?(?=^```$)/gms) ?? [];
    const [block, ...others] = all.filter((code) => code.includes(mark));
    if (block !== undefined && others.length === 0)
        return block;
    throw new Error(`${page} must have exactly one block of commands with '${mark}'`);
}
