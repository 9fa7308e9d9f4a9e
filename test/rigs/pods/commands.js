/** Runs other programs, with their output in a log. */
import { appendFileSync } from 'node:fs';
import { Program } from '@kontiki/testing/internal/process/index.js';
export function log(file, line) {
    appendFileSync(file, `${new Date().toISOString()} ${line}\n`);
}
export function start(command, options = {}) {
    const { logFile, input } = options;
    const program = new Program(command, { hasGroup: true, ...options });
    program.child.stdin?.end(input);
    if (logFile !== undefined) {
        program.child.stdout?.on('data', (text) => appendFileSync(logFile, text));
        program.child.stderr?.on('data', (text) => appendFileSync(logFile, text));
    }
    return program;
}
/** Runs a script of bash, and resolves to its output. Rejects if one of its commands fails. */
export async function shell(script, options = {}) {
    const { logFile, timeoutMs = 1_800_000 } = options;
    if (logFile !== undefined)
        log(logFile, `$ ${script}`);
    const program = start(['bash', '--norc', '-e', '-o', 'pipefail', '-c', script], options);
    const { status, signal, stdout, stderr } = await program.end(timeoutMs);
    if (status === 0)
        return stdout.trim();
    throw new Error(`${script.trim()}\nended with ${signal ?? status}: ${stderr.slice(-2000).trim()}`);
}
/** Quotes words for a shell. */
export function quote(...words) {
    return words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ');
}
/** Runs a step, and prints its time. */
export async function timed(what, step) {
    const beganAt = performance.now();
    const result = await step();
    report(beganAt, what);
    return result;
}
export function report(beganAt, line) {
    const seconds = Math.round((performance.now() - beganAt) / 1000);
    console.log(`${String(seconds).padStart(4)} s  ${line}`);
}
