/** The objects that are written to Kubernetes, and the paths of their collections. */
import { createHash } from 'node:crypto'

export interface Resource {
  readonly metadata: {
    readonly name: string
    readonly resourceVersion?: string
    readonly deletionTimestamp?: string
  }
  readonly data?: Readonly<Record<string, string>>
  readonly [field: string]: unknown
}

export const paths = {
  namespaces: '/api/v1/namespaces',
  nodes: '/api/v1/nodes',
  definitions: '/apis/apiextensions.k8s.io/v1/customresourcedefinitions',
  configMaps: '/api/v1/namespaces/load/configmaps',
  secrets: '/api/v1/namespaces/load/secrets',
  pods: '/api/v1/namespaces/load/pods',
  deployments: '/apis/apps/v1/namespaces/load/deployments',
  rafts: '/apis/example.com/v1/namespaces/load/rafts',
} as const

export const namespace: Resource = { metadata: { name: 'load' } }

/** No kubelet runs, so pods are scheduled and never start. */
export const node: Resource = {
  metadata: { name: 'node' },
  status: { capacity: { pods: '100000' } },
}

export const definition: Resource = {
  metadata: { name: 'rafts.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'rafts', kind: 'Raft' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: {
          openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
        },
      },
    ],
  },
}

export function configMap(name: string): Resource {
  return { metadata: { name }, data: { step: '0' } }
}

export function raft(name: string): Resource {
  return { apiVersion: 'example.com/v1', kind: 'Raft', metadata: { name }, data: { name } }
}

/** A secret of 1 MiB, which is the most that Kubernetes allows. */
export function secret(name: string): Resource {
  const value = Buffer.alloc(1024 * 1024, createHash('sha256').update(name).digest())
  return { metadata: { name }, data: { value: value.toString('base64') } }
}

export const replicas = 5

export function deployment(name: string): Resource {
  const labels = { app: name }
  const spec = { containers: [{ name, image: 'none' }], tolerations: [{ operator: 'Exists' }] }
  return {
    metadata: { name },
    spec: { replicas, selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  }
}
