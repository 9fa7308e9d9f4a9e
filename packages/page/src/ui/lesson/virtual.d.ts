/** Types of the virtual modules that exist only in the Vite build. */

/** Written by vite/repository.ts. */
declare module 'virtual:code' {
  /** The source of the function of each rule in lessons/rules.ts. */
  export const functions: Readonly<Record<string, string>>
  /** The change that each mistake in lessons/mistakes.ts makes. */
  export const changes: Readonly<
    Record<string, { readonly file: string; readonly replace: string; readonly by: string }>
  >
}

/** Written by vite/repository.ts. */
declare module 'virtual:scenarios' {
  export const scenarios: readonly import('../lessons/situations.ts').Situation[]
}

declare module '*.css'
