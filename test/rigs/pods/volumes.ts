/** Stands in for the storage driver: each volume is a folder. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { call, watch } from './api.ts'
import { shell } from './commands.ts'
import { readSecret } from './environment.ts'
import type { Folders } from './folders.ts'
import type { Claim, Pod } from './objects.ts'

/** Creates a volume for each new claim. The controller manager binds the two. */
export async function provisionVolumes(): Promise<void> {
  await watch<Claim>('/api/v1/persistentvolumeclaims', ({ metadata, spec }, type) => {
    if (type !== 'ADDED') return
    const { name, namespace, uid } = metadata
    void call('POST', 'persistentvolumes', {
      metadata: { name: uid },
      spec: {
        accessModes: spec.accessModes,
        capacity: spec.resources.requests,
        claimRef: { name, namespace, uid },
        csi: { driver: 'folders', volumeHandle: uid },
      },
    })
  })
}

/** Returns the folder of one of a pod's volumes, and creates it at its first use. */
export async function prepareVolume(pod: Pod, name: string, folders: Folders): Promise<string> {
  const volume = pod.spec.volumes?.find((one) => one.name === name)
  if (volume?.persistentVolumeClaim !== undefined) {
    return prepareClaim(pod, volume.persistentVolumeClaim.claimName, folders)
  }
  if (volume?.ephemeral !== undefined) {
    return prepareClaim(pod, `${pod.metadata.name}-${name}`, folders)
  }
  const folder = join(folders.scratch, 'volumes', `${pod.metadata.uid}-${name}`)
  await shell(`install -d -m 777 ${folder}`)
  if (volume?.secret !== undefined) {
    const files = await readSecret(pod, volume.secret.secretName, volume.secret.optional)
    for (const [file, text] of files) writeFileSync(join(folder, file), text)
  }
  return folder
}

/** Like a new file system, the folder belongs to root, and only `fsGroup` makes it writable. */
async function prepareClaim(pod: Pod, name: string, folders: Folders): Promise<string> {
  const path = `namespaces/${pod.metadata.namespace}/persistentvolumeclaims/${name}`
  const claim = await call<Claim>('GET', path)
  if (claim === null) throw new Error(`the claim ${name} does not exist`)
  const folder = join(folders.scratch, 'volumes', claim.metadata.uid)
  if (existsSync(folder)) return folder
  mkdirSync(join(folder, 'lost+found'), { recursive: true })
  const group = pod.spec.securityContext?.fsGroup
  if (group !== undefined) await shell(`chgrp -R ${group} ${folder}; chmod -R g+rwxs ${folder}`)
  return folder
}
