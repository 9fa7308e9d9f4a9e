/** The routes that place and show a user's orders. */
import type { FastifyInstance } from 'fastify'
import type { Orders } from '../orders.ts'
import { requireUser } from './sessions.ts'

type ById = { Params: { id: string } }
type NewOrder = ById & { Body: { item: string; quantity: number } }

const params = { type: 'object', properties: { id: { type: 'string', pattern: '^[\\w-]{1,64}$' } } }
const body = {
  type: 'object',
  required: ['item', 'quantity'],
  properties: {
    item: { enum: ['tea', 'coffee', 'cocoa'] },
    quantity: { type: 'integer', minimum: 1, maximum: 1000 },
  },
}

export async function orderRoutes(
  app: FastifyInstance,
  { orders }: { orders: Orders },
): Promise<void> {
  // The client chooses the id, so it can repeat the request on any instance.
  app.put<NewOrder>('/orders/:id', { schema: { params, body } }, async (request, reply) => {
    const { item, quantity } = request.body
    const order = { user: requireUser(request), id: request.params.id, item, quantity }
    if (await orders.place(order)) return reply.code(202).send()
    return reply.code(409).send({ error: 'another order has this id' })
  })

  app.get<ById>('/orders/:id', { schema: { params } }, async (request, reply) => {
    const order = await orders.find(requireUser(request), request.params.id)
    return order ?? reply.code(404).send({ error: 'there is no such order' })
  })
}
