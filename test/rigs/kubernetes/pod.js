/** A program of the control plane, with its log in a file. */
import { appendFileSync } from 'node:fs';
import { Program } from '@kontiki/testing/internal/process/index.js';
export class Pod {
    name;
    command;
    #logFile;
    #program = null;
    constructor(name, folder, command) {
        this.name = name;
        this.command = command;
        this.#logFile = `${folder}/${name}.log`;
    }
    /** How the program has ended by itself; null if it runs, or if it was stopped. */
    get death() {
        return this.#program?.death ?? null;
    }
    start() {
        const onLine = (line) => appendFileSync(this.#logFile, `${line}\n`);
        this.#program = new Program(this.command, { name: this.name, onLine });
    }
    signal(signal) {
        this.#program?.signal(signal);
    }
    /** Rejects if the program does not end with status 0 after SIGTERM. */
    async stop(signal) {
        const program = this.#program;
        this.#program = null;
        if (program === null)
            return;
        program.signal(signal);
        const { status } = await program.end(120_000);
        if (signal === 'SIGTERM' && status !== 0) {
            throw new Error(`${this.name} has ended with status ${status}: ${program.lastErrorLine}`);
        }
    }
}
