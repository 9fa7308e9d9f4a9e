/**
 * Decides from its text whether a test file needs the build. Tests import the sources, so only
 * those need it that name its files, start programs, or run a compiler or bundler.
 *
 * The sources can start programs too, such as SQLite's helper processes. No text of the test shows
 * that, so `test/harness/started-programs.setup.ts` reports it during the run.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
const namesOutput = /\b(dist|compiled)\b|\bbin['/]/;
const runsTool = /child_process|new Program|StoreProcesses|'(rolldown|vite)'|createProgram/;
/** The web server of the page reads the page's build. */
const servesPage = /serveConsole|src\/page\/|kontiki\/console/;
const relativeImport = /(?<=(?:from |import ?\(?)')\.\.?\/[^']+\.(?:tsx?|m[jt]s|js)(?=')/g;
const sourceFile = /[/\\](packages[/\\]\w+|course)[/\\]src[/\\]/;
export function needsBuild(testFile) {
    // Most slow tests start programs, and would take too long to run twice.
    if (testFile.endsWith('.slow.test.ts'))
        return true;
    // The loop also visits the helpers that it adds.
    const files = new Set([testFile]);
    for (const file of files) {
        const text = readFileSync(file, 'utf8');
        if ([namesOutput, runsTool, servesPage].some((pattern) => pattern.test(text)))
            return true;
        for (const path of text.match(relativeImport) ?? []) {
            const imported = join(dirname(file), path);
            if (!sourceFile.test(imported) && existsSync(imported))
                files.add(imported);
        }
    }
    return false;
}
