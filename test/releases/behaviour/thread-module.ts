/** The module of the placement `module`. The query of its URL names the library. */
import { load } from './placements.ts'

export const { machines } = await load(
  decodeURIComponent(new URL(import.meta.url).search.slice(1)),
  true,
)
