/** Where the check keeps its files. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
/** The root of the repository. */
export const clone = fileURLToPath(new URL('../../..', import.meta.url));
export function foldersIn(folder) {
    return {
        programs: join(folder, 'programs'),
        node: join(folder, 'node'),
        debian: join(folder, 'debian'),
        images: join(folder, 'images'),
        logs: join(folder, 'logs'),
        scratch: join(folder, 'scratch'),
    };
}
