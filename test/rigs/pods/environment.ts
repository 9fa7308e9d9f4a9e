/** Computes the variables of a container, as the kubelet does. */
import { call } from './api.ts'
import type { ContainerSpec, Pod, Secret, Variable } from './objects.ts'

export type Variables = Map<string, string>

export async function readSecret(pod: Pod, name: string, isOptional = false): Promise<Variables> {
  const secret = await call<Secret>('GET', `namespaces/${pod.metadata.namespace}/secrets/${name}`)
  if (secret === null && !isOptional) throw new Error(`the secret ${name} does not exist`)
  return new Map(Object.entries(secret?.data ?? {}).map(([key, value]) => [key, atob(value)]))
}

/** Replaces each `$(NAME)` of a known variable. */
export function expand(text: string, variables: Variables): string {
  return text.replace(/\$\((\w+)\)/g, (reference, name) => variables.get(name) ?? reference)
}

async function referencedValue(pod: Pod, { name, valueFrom = {} }: Variable): Promise<string> {
  const { fieldRef, secretKeyRef } = valueFrom
  if (fieldRef?.fieldPath === 'metadata.name') return pod.metadata.name
  if (fieldRef?.fieldPath === 'metadata.namespace') return pod.metadata.namespace
  const value = secretKeyRef && (await readSecret(pod, secretKeyRef.name)).get(secretKeyRef.key)
  if (value === undefined) throw new Error(`there is no value for ${name}`)
  return value
}

export async function variablesOf(pod: Pod, container: ContainerSpec): Promise<Variables> {
  const variables: Variables = new Map()
  for (const { secretRef } of container.envFrom ?? []) {
    const secret = await readSecret(pod, secretRef.name, secretRef.optional)
    for (const [name, value] of secret) variables.set(name, value)
  }
  for (const variable of container.env ?? []) {
    const { name, value = '', valueFrom } = variable
    variables.set(name, valueFrom ? await referencedValue(pod, variable) : expand(value, variables))
  }
  return variables
}
