/** Types of the virtual modules that exist only in the Vite build. */

/** Written by vite/repository.ts. */
declare module 'virtual:code' {
  /** For each rule in lessons/rules.ts, the source code of the function that implements it. */
  export const functions: Readonly<Record<string, string>>
  /** For each mistake in lessons/mistakes.ts, its edit to the source code. */
  export const changes: Readonly<
    Record<string, { readonly file: string; readonly replace: string; readonly by: string }>
  >
}

/** Written by vite/repository.ts. */
declare module 'virtual:scenarios' {
  export const scenarios: readonly import('../../lessons/situations.ts').Situation[]
}

declare module '*.css'
