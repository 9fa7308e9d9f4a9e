/** Builds both Dockerfiles with buildah, on a stand-in for their base image, and unpacks them. */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { quote, shell, timed } from './commands.ts'
import { clone, type Folders } from './folders.ts'
import { installOnce } from './installation.ts'

export interface Image {
  /** The folder with the image's files. */
  readonly root: string
  readonly User: string
  readonly Env: readonly string[]
  readonly WorkingDir?: string
  readonly Entrypoint?: readonly string[] | null
  readonly Cmd?: readonly string[] | null
}

/** Returns the image for a name in a manifest, such as `registry.example.com/app:1`. */
export function imageFor(reference: string, folders: Folders): Image {
  const root = join(folders.images, reference.replace(/^.*\/|:\w+$/g, ''))
  return { root, ...JSON.parse(readFileSync(`${root}.json`, 'utf8')).Docker.config }
}

/**
 * Debian with Node and the user `node`. Its npm trusts the authorities that the host trusts.
 * Without OPENSSL_CONF, this build of Node looks for that file at its path on the host. It would
 * refuse to start if the path is below /root, which the user `node` cannot enter.
 */
const baseImage = `
  container=$(buildah from scratch)
  root=$(buildah mount "$container")
  cp -a "$DEBIAN/." "$root"
  cp -a "$NODE_PREFIX"/{bin,lib} "$root/usr/local/"
  echo 'node:x:1000:1000::/home/node:/bin/bash' >>"$root/etc/passwd"
  echo 'node:x:1000:' >>"$root/etc/group"
  install -d -o 1000 -g 1000 "$root/home/node"
  cp /etc/ssl/certs/ca-certificates.crt "$root/etc/authorities.crt"
  cp "$NODE_PREFIX/ssl/openssl.cnf" "$root/etc/openssl.cnf"
  buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \\
    --env NODE_EXTRA_CA_CERTS=/etc/authorities.crt --env OPENSSL_CONF=/etc/openssl.cnf \\
    --cmd node "$container"
  buildah commit --quiet --rm "$container" localhost/node:24-bookworm-slim`

function buildAndUnpack(name: string, dockerfile: string): string {
  return `
    buildah build --pull-never --network host --file ${dockerfile} --tag ${name} .
    container=$(buildah from --pull-never localhost/${name})
    root=$(buildah mount "$container")
    cp -a "$root" "$UNPACKED/${name}"
    buildah inspect --type image localhost/${name} >"$UNPACKED/${name}.json"`
}

/** A copy of the example, as in its README. The package is the one in the server's image. */
const copyOfExample = `
  cp -r examples/service "$TMPDIR/shop"
  cd "$TMPDIR/shop"
  packed=$(npm pack --silent --ignore-scripts "$UNPACKED/kontiki/opt/kontiki/node_modules/kontiki")
  npm install --package-lock-only --no-audit --no-fund "./$packed"`

/** Returns variables with which buildah uses no cgroups, and no images or networks of the host. */
async function configureBuildah(scratch: string): Promise<NodeJS.ProcessEnv> {
  const path = (name: string): string => JSON.stringify(join(scratch, name))
  const filesMax = await shell('ulimit -Hn')
  const containers = join(scratch, 'containers.conf')
  writeFileSync(
    containers,
    `[containers]
    cgroups = "disabled"
    default_ulimits = ["nofile=${filesMax}:${filesMax}", "nproc=4096:4096"]
    default_sysctls = []
    [network]
    network_backend = "cni"
    network_config_dir = ${path('networks')}`,
  )
  const storage = join(scratch, 'storage.conf')
  writeFileSync(
    storage,
    `[storage]
    driver = "overlay"
    graphroot = ${path('layers')}
    runroot = ${path('buildah')}`,
  )
  // No setting moves the cache that buildah keeps here.
  await shell('mount --mkdir -t tmpfs none /var/lib/containers')
  return {
    CONTAINERS_CONF: containers,
    CONTAINERS_STORAGE_CONF: storage,
    BUILDAH_ISOLATION: 'chroot',
    BUILDAH_FORMAT: 'docker',
  }
}

export async function buildImages({ debian, node, images, logs, scratch }: Folders): Promise<void> {
  const logFile = join(logs, 'images.log')
  const bootstrap = `mmdebstrap --variant=essential bookworm ${quote(debian)}`
  await timed("installed Debian's base system", () => installOnce(debian, bootstrap, logFile))

  const unpacked = join(scratch, 'images')
  mkdirSync(unpacked)
  const paths = { DEBIAN: debian, NODE_PREFIX: node, UNPACKED: unpacked }
  const options = { cwd: clone, logFile, env: { ...(await configureBuildah(scratch)), ...paths } }
  const build = (what: string, script: string) =>
    timed(`built ${what}`, () => shell(script, options))
  await build('the base image', baseImage)
  await build('deploy/Dockerfile', buildAndUnpack('kontiki', 'deploy/Dockerfile'))
  await build('examples/service/Dockerfile', copyOfExample + buildAndUnpack('app', 'Dockerfile'))
  rmSync(images, { recursive: true, force: true })
  renameSync(unpacked, images)
}
