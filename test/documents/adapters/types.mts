// The adapters must fit the types of their libraries. This file is only compiled.
import type { FastifySessionOptions } from '@fastify/session'
import session from 'express-session'
import type { FastifySessionOptions as EarlierOptions } from 'fastify-session-11.1'
import Keyv, { type KeyvStoreAdapter } from 'keyv'
import Keyv6 from 'keyv6'
import { openStore } from 'kontiki'
import { expressSessionStore, fastifySessionStore } from 'kontiki/express-session'
import { KeyvKontiki } from 'kontiki/keyv'
import { createAdapter } from 'kontiki/socket.io'
import { Server } from 'socket.io'

const store = await openStore<number>({ dataDir: 'data' })
const adapter: KeyvStoreAdapter = new KeyvKontiki(store)
new Keyv({ store: adapter })
new Keyv6({ store: new KeyvKontiki(store.typed('app/')) })
new Server({ adapter: createAdapter(store) }).adapter(createAdapter(store, { channel: 'chat' }))
session({ secret: '', store: expressSessionStore(session, store) })
export const earlier: EarlierOptions = { secret: '', store: fastifySessionStore(store) }
export const options: FastifySessionOptions = { secret: '', store: fastifySessionStore(store) }
