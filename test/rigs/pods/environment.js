/** Computes the variables of a container, as the kubelet does. */
import { call } from './api.js';
export async function readSecret(pod, name, isOptional = false) {
    const secret = await call('GET', `namespaces/${pod.metadata.namespace}/secrets/${name}`);
    if (secret === null && !isOptional)
        throw new Error(`the secret ${name} does not exist`);
    return new Map(Object.entries(secret?.data ?? {}).map(([key, value]) => [key, atob(value)]));
}
/** Replaces each `$(NAME)` of a known variable. */
export function expand(text, variables) {
    return text.replace(/\$\((\w+)\)/g, (reference, name) => variables.get(name) ?? reference);
}
async function referencedValue(pod, { name, valueFrom = {} }) {
    const { fieldRef, secretKeyRef } = valueFrom;
    if (fieldRef?.fieldPath === 'metadata.name')
        return pod.metadata.name;
    if (fieldRef?.fieldPath === 'metadata.namespace')
        return pod.metadata.namespace;
    const value = secretKeyRef && (await readSecret(pod, secretKeyRef.name)).get(secretKeyRef.key);
    if (value === undefined)
        throw new Error(`there is no value for ${name}`);
    return value;
}
export async function variablesOf(pod, container) {
    const variables = new Map();
    for (const { secretRef } of container.envFrom ?? []) {
        const secret = await readSecret(pod, secretRef.name, secretRef.optional);
        for (const [name, value] of secret)
            variables.set(name, value);
    }
    for (const variable of container.env ?? []) {
        const { name, value = '', valueFrom } = variable;
        variables.set(name, valueFrom ? await referencedValue(pod, variable) : expand(value, variables));
    }
    return variables;
}
