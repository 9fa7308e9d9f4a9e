/** The files of the repository that the reference is generated from. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
export const root = join(import.meta.dirname, '../..');
export function readText(path) {
    return readFileSync(join(root, path), 'utf8');
}
/** Returns the TypeScript of a package's sources, without its generated code. */
export function sourceTextOf(name) {
    const folder = `packages/${name}/src`;
    return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
        .filter((path) => path.endsWith('.ts') && !path.endsWith('.d.ts'))
        .map((path) => readText(join(folder, path)))
        .join('\n');
}
