/** The settings of servers and clients: their table, and the parsers of their values. */
export type { Opener } from './table.ts'
export { identifyingSettings, parseSettings, parseValues } from './table.ts'
