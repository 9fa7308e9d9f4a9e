/** The types of table.mjs. */

export function median(values: readonly number[]): number | null

export function figure(value: number | null | undefined): string

export function columns(head: readonly string[], rows: readonly (readonly string[])[]): string
