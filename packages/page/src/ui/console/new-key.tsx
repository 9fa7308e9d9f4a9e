/** The form for a new key. */
import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { ActionButton, addKeyAction } from './actions.tsx'
import { base64Of, bytesOf, isJson, textOf } from './bytes.ts'
import { isCurrent } from './connection.ts'
import { linkToKey, place } from './place.ts'

export function NewKey({ onEnd }: { readonly onEnd: () => void }): JSX.Element {
  const [name, setName] = useState(textOf(bytesOf(place.value.prefix)) ?? '')
  const [text, setText] = useState('')
  const field = useRef<HTMLInputElement>(null)
  useEffect(() => field.current?.focus(), [])
  const key = base64Of(new TextEncoder().encode(name))
  const value = new TextEncoder().encode(text)
  const added = (): void => {
    onEnd()
    location.hash = linkToKey(key)
  }
  return (
    <section class="box key" aria-label="New key">
      <h3>New key</h3>
      <input
        ref={field}
        class="value"
        aria-label="Name of the key"
        placeholder="config/theme"
        autocapitalize="off"
        spellcheck={false}
        value={name}
        onInput={({ currentTarget }) => setName(currentTarget.value)}
      />
      <textarea
        class="value"
        aria-label="Value"
        placeholder={'"dark"'}
        rows={8}
        autocapitalize="off"
        spellcheck={false}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      <div class="tools">
        <span class="flag" role="status">
          {text !== '' && !isJson(value) && 'The value is not JSON.'}
        </span>
        <ActionButton
          action={() => addKeyAction(key, value, added)}
          isPossible={name !== '' && isCurrent.value}
        >
          Save…
        </ActionButton>
        <button type="button" class="quiet" onClick={onEnd}>
          Cancel
        </button>
      </div>
    </section>
  )
}
