/** The types of table.mjs. */

export function figure(value: number | null | undefined): string

export function columns(head: readonly string[], rows: readonly (readonly string[])[]): string
