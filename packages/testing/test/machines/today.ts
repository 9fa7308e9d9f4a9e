/** A helper of a command, in a module of its own. */
export const today = (): Date => new Date()
