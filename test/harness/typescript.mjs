/**
 * Lets this process import TypeScript. Tests then run as native modules, which is faster than with
 * Vite's module runner. Unlike `--import`, this does not reach the processes and threads of a test.
 */
import Module from 'node:module'

const isRegistered = Symbol.for('kontiki.test.typescript')

// Vitest evaluates this module again for each test file.
if (!globalThis[isRegistered]) {
  globalThis[isRegistered] = true
  const hooks = new URL('./typescript-hooks.mjs', import.meta.url).href
  // Before Node 22.15, hooks can only run in a thread of their own.
  if (Module.registerHooks === undefined) Module.register(hooks)
  else Module.registerHooks({ ...(await import(hooks)) })
}
