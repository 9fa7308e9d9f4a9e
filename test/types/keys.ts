/** The types of keys. `npm run lint` compiles the files of this folder, and nothing runs them. */
import {
  bytesCodec,
  connectStore,
  type Keyspace,
  openStore,
  type Store,
  type StoreEntry,
  textCodec,
} from 'kontiki'
import { expectTypeOf } from 'vitest'

interface User {
  name: string
}

export async function valuesAreUnknownByDefault(): Promise<void> {
  const store = await openStore({ dataDir: 'data' })
  expectTypeOf((await store.get('a'))?.value).toBeUnknown()
  // @ts-expect-error: the key may not exist
  void (await store.get('a')).value
  // @ts-expect-error: a misspelled setting
  await store.put('a', 1, { tll: '1s' })
}

export async function aViewReadsItsType(store: Store): Promise<void> {
  const users = store.typed<User>('users/')
  expectTypeOf(await users.get('ada')).toEqualTypeOf<StoreEntry<User> | null>()
  for await (const { value } of users.entries({ prefix: '' })) {
    expectTypeOf(value).toEqualTypeOf<User>()
  }
  for await (const change of users.watch('ada')) {
    if (change.kind === 'put') expectTypeOf(change.entry.value).toEqualTypeOf<User>()
    // @ts-expect-error: a deletion has no entry
    void change.entry
  }
}

export async function aViewWritesOnlyItsType(users: Keyspace<User>): Promise<void> {
  await users.put('ada', { name: 'Ada' })
  // @ts-expect-error: a field of a different type
  await users.put('ada', { name: 1 })
  // @ts-expect-error: a missing field
  await users.putIfAbsent('ada', {})

  await users.transaction({ do: [{ put: 'ada', value: { name: 'Ada' } }] })
  // @ts-expect-error: a value of a different type
  await users.transaction({ do: [{ put: 'ada', value: 'Ada' }] })

  await users.update('ada', (user) => ({ name: user?.name ?? 'Ada' }))
  // @ts-expect-error: the key may not exist
  await users.update('ada', (user) => ({ name: user.name }))
}

export async function codecsAndChecksDetermineTheType(store: Store): Promise<void> {
  expectTypeOf(store.typed('images/', bytesCodec)).toEqualTypeOf<Keyspace<Uint8Array>>()
  expectTypeOf(store.typed('ages/', (value) => Number(value))).toEqualTypeOf<Keyspace<number>>()

  const strings = connectStore({ servers: '127.0.0.1:4000', values: textCodec })
  await strings.put('a', 'one')
  // @ts-expect-error: the codec takes strings
  await strings.put('a', 1)
  // @ts-expect-error: without its own codec, a view can only narrow the type
  strings.typed<User>('users/')
}
