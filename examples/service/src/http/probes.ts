/** The probes of the platform and the load balancer. */
import type { FastifyInstance } from 'fastify'
import type { MemberStore } from 'kontiki'

export async function probes(
  app: FastifyInstance,
  { store, stopping }: { store: MemberStore; stopping: AbortSignal },
): Promise<void> {
  // Liveness ignores the cluster, because a restart does not bring a lost majority back.
  app.get('/live', async () => 'ok')

  app.get('/ready', async (_request, reply) => {
    const problem = stopping.aborted ? 'the instance is stopping' : store.health().reason
    return reply.code(problem === null ? 200 : 503).send(problem ?? 'ok')
  })
}
