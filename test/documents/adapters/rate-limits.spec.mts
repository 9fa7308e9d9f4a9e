// Two versions of express-rate-limit, and the recipe for rate-limiter-flexible.
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import newest from 'express-rate-limit'
import earlier from 'express-rate-limit7'
import { openStore } from 'kontiki'
import { rateLimitStore } from 'kontiki/express-rate-limit'
import { expect, onTestFinished, test, vi } from 'vitest'

const store = await openStore({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
await store.ready()

test.each([
  ['7', earlier],
  ['8', newest],
])('express-rate-limit %s counts, refunds and resets', async (version, rateLimit) => {
  const complaints = vi.spyOn(console, 'error')
  const limiter = rateLimit({
    store: rateLimitStore(store, { prefix: `limits/${version}/` }),
    windowMs: 3_600_000,
    limit: 1,
    skipSuccessfulRequests: true,
  })
  const app = express().use(limiter)
  app.get('/right', (_, response) => response.end())
  const server = app.listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const get = (path: string) => fetch(`http://127.0.0.1:${port}${path}`)

  expect((await get('/right')).status).toBe(200)
  const counter = () => limiter.getKey('127.0.0.1')
  await expect.poll(counter, { timeout: 30_000 }).toMatchObject({ totalHits: 0 })
  expect((await get('/wrong')).status).toBe(404)
  const refused = await get('/right')
  expect(refused.status).toBe(429)
  expect(Number(refused.headers.get('retry-after')) / 3600).toBeCloseTo(1, 1)
  await limiter.resetKey('127.0.0.1')
  expect((await get('/right')).status).toBe(200)
  expect(complaints).not.toHaveBeenCalled()
})

test('the recipe for rate-limiter-flexible consumes, rewards, blocks and expires', async () => {
  Object.assign(globalThis, { store })
  const { limiter } = await import(`${import.meta.dirname}/RateLimiterKontiki.mjs`)
  expect(await limiter.get('ada')).toBe(null)
  const first = await limiter.consume('ada', 50)
  expect(first).toMatchObject({ remainingPoints: 0, isFirstInDuration: true })
  expect(first.msBeforeNext / 60_000).toBeCloseTo(1, 0)
  await expect(limiter.consume('ada')).rejects.toMatchObject({ consumedPoints: 51 })
  expect(await limiter.reward('ada', 11)).toMatchObject({ remainingPoints: 10 })
  await limiter.block('ada', 0)
  await expect(limiter.consume('ada')).rejects.toMatchObject({ msBeforeNext: -1 })
  expect([await limiter.delete('ada'), await limiter.delete('ada')]).toEqual([true, false])
  await limiter.block('ada', 0.1)
  await expect.poll(() => limiter.get('ada'), { timeout: 30_000 }).toBe(null)
})
