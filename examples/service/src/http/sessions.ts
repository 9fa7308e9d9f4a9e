/** Login and logout. The sessions are in the store, so any instance can serve any user. */
import fastifyCookie from '@fastify/cookie'
import fastifySession from '@fastify/session'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Store } from 'kontiki'
import { fastifySessionStore } from 'kontiki/express-session'

declare module 'fastify' {
  interface Session {
    user?: string
  }
}

const body = {
  type: 'object',
  required: ['user'],
  properties: { user: { type: 'string', pattern: '^\\w{1,64}$' } },
}

export async function addSessions(
  app: FastifyInstance,
  store: Store,
  secret: string,
): Promise<void> {
  await app.register(fastifyCookie)
  await app.register(fastifySession, {
    store: fastifySessionStore(store),
    secret,
    cookie: { maxAge: 8 * 3_600_000, sameSite: 'lax', secure: 'auto' },
    // With the defaults of these two settings, every request would write a session.
    saveUninitialized: false,
    rolling: false,
  })

  app.post<{ Body: { user: string } }>('/login', { schema: { body } }, async (request, reply) => {
    // This example accepts any name. Check the user's credentials here.
    await request.session.regenerate().catch((error) => {
      // With this code, a concurrent login or logout has ended the session first.
      throw error.code === 'ENOENT' ? Object.assign(error, { statusCode: 409 }) : error
    })
    request.session.user = request.body.user
    return reply.code(204).send()
  })

  app.post('/logout', async (request, reply) => {
    await request.session.destroy()
    return reply.code(204).send()
  })
}

/** Returns the user who is logged in, or fails the request. */
export function requireUser({ session }: FastifyRequest): string {
  if (session.user !== undefined) return session.user
  throw Object.assign(new Error('please log in'), { statusCode: 401 })
}
