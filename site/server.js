/** Serves the built site on this host only, below the path that it was built for. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { preview } from 'vite';
import { outputFolder } from './repository.js';
export function serveSite(port) {
    const home = join(outputFolder, 'index.html');
    if (!existsSync(home))
        throw new Error('the site is not built; run: npm run docs');
    return preview({
        configFile: false,
        base: /href="([^"]*)icon\.svg"/.exec(readFileSync(home, 'utf8'))?.[1] ?? '/',
        // A missing file gets the status 404, and not the first page.
        appType: 'mpa',
        build: { outDir: outputFolder },
        preview: { host: '127.0.0.1', port },
    });
}
