/** The fields of Kubernetes' objects that the stand-ins read. */

export interface ApiObject {
  readonly metadata: {
    readonly name: string
    readonly namespace: string
    readonly uid: string
    readonly labels?: Readonly<Record<string, string>>
    readonly deletionTimestamp?: string
  }
}

export interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string }
  readonly periodSeconds: number
  readonly timeoutSeconds: number
  readonly failureThreshold: number
}

export interface Variable {
  readonly name: string
  readonly value?: string
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string }
    readonly secretKeyRef?: { readonly name: string; readonly key: string }
  }
}

export interface ContainerSpec {
  readonly name: string
  readonly image: string
  readonly command?: readonly string[]
  readonly args?: readonly string[]
  readonly env?: readonly Variable[]
  readonly envFrom?: readonly { secretRef: { name: string; optional?: boolean } }[]
  readonly ports?: readonly { name: string; containerPort: number }[]
  readonly volumeMounts?: readonly { name: string; mountPath: string; readOnly?: boolean }[]
  readonly securityContext?: { readonly readOnlyRootFilesystem?: boolean }
  readonly startupProbe?: Probe
  readonly livenessProbe?: Probe
  readonly readinessProbe?: Probe
}

export interface Volume {
  readonly name: string
  readonly persistentVolumeClaim?: { readonly claimName: string }
  readonly ephemeral?: object
  readonly secret?: { readonly secretName: string; readonly optional?: boolean }
}

export interface Pod extends ApiObject {
  readonly spec: {
    readonly nodeName?: string
    readonly subdomain?: string
    readonly shareProcessNamespace?: boolean
    readonly restartPolicy: string
    readonly terminationGracePeriodSeconds: number
    readonly securityContext?: { readonly fsGroup?: number }
    readonly initContainers?: readonly ContainerSpec[]
    readonly containers: readonly [ContainerSpec]
    readonly volumes?: readonly Volume[]
  }
  readonly status: {
    readonly podIP?: string
    readonly message?: string
    readonly conditions?: readonly { type: string; status: string }[]
  }
}

export interface Claim extends ApiObject {
  readonly spec: { readonly accessModes: string[]; readonly resources: { requests: object } }
}

export interface Secret extends ApiObject {
  readonly data?: Readonly<Record<string, string>>
}

export interface EndpointSlice extends ApiObject {
  readonly ports: readonly { port: number }[] | null
  readonly endpoints: readonly { addresses: string[]; conditions: { ready: boolean } }[] | null
}

export function isReady({ metadata, status: { conditions = [] } }: Pod): boolean {
  if (metadata.deletionTimestamp !== undefined) return false
  return conditions.some(({ type, status }) => type === 'Ready' && status === 'True')
}
