/** Unsaved input. It is kept outside the components, so that navigation does not discard it. */
import { signal } from '@preact/signals'

const drafts = signal<ReadonlyMap<string, unknown>>(new Map())

/** Returns the draft with a name, and a function that replaces it. Null stands for no draft. */
export function draftOf<Draft>(name: string): [Draft | null, (draft: Draft | null) => void] {
  const set = (draft: Draft | null): void => {
    drafts.value = new Map(drafts.value).set(name, draft)
  }
  return [(drafts.value.get(name) ?? null) as Draft | null, set]
}
