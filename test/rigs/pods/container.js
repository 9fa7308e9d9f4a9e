/** Stands in for the container runtime: runs an image in namespaces of its own. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { quote, shell, start } from './commands.js';
import { expand, variablesOf } from './environment.js';
import { imageFor } from './images.js';
import { bridgeAddress } from './network.js';
import { prepareVolume } from './volumes.js';
function writeNameFiles(folder, { pod, network }) {
    const { name, namespace } = pod.metadata;
    const domain = `${namespace}.svc.cluster.local`;
    const fullName = pod.spec.subdomain ? `${name}.${pod.spec.subdomain}.${domain}` : '';
    const hosts = `127.0.0.1 localhost\n${network.address} ${fullName} ${name}\n`;
    const search = `search ${domain} svc.cluster.local cluster.local`;
    const resolver = `${search}\nnameserver ${bridgeAddress}\noptions ndots:5\n`;
    writeFileSync(join(folder, 'hosts'), hosts);
    writeFileSync(join(folder, 'resolv.conf'), resolver);
}
/** Returns the commands that assemble the container's files in the folder `root`. */
async function mountCommands({ pod, folders }, spec, image) {
    const commands = [
        'mkdir upper work root',
        `mount -t overlay -o lowerdir=${image.root},upperdir=upper,workdir=work,volatile none root`,
        'mount --mkdir -t proc none root/proc',
        'cp --remove-destination hosts resolv.conf root/etc',
    ];
    for (const device of ['/dev/null', '/dev/urandom']) {
        commands.push(`touch root${device}`, `mount --bind ${device} root${device}`);
    }
    for (const { name, mountPath, readOnly } of spec.volumeMounts ?? []) {
        const paths = quote(await prepareVolume(pod, name, folders), `root${mountPath}`);
        commands.push(`mount --mkdir --bind -o ${readOnly ? 'ro' : 'rw'} ${paths}`);
    }
    if (spec.securityContext?.readOnlyRootFilesystem)
        commands.push('mount -o remount,bind,ro root');
    return commands;
}
/** Returns the words that run a command as the image's user, without capabilities. */
function asUser(pod, image, variables) {
    const [user = '', group = '0'] = image.User.split(':');
    if (!(Number(user) > 0))
        throw new Error('runAsNonRoot needs an image with a numeric user');
    const groups = pod.spec.securityContext?.fsGroup ?? group;
    return quote(...['/usr/bin/setpriv', `--reuid=${user}`, `--regid=${group}`, `--groups=${groups}`], ...['--bounding-set=-all', '--no-new-privs', '--pdeathsig=keep'], ...['env', '--ignore-environment', `--chdir=${image.WorkingDir || '/'}`, 'HOME=/home/node'], ...image.Env, ...[...variables].map(([name, value]) => `${name}=${value}`));
}
/** Returns an expression of the shell for the id of the container's main process. */
function mainProcess(container, pod) {
    const first = `$(pgrep --parent ${container.child.pid})`;
    return pod.spec.shareProcessNamespace ? `$(pgrep --oldest --parent ${first})` : first;
}
export async function startContainer(context, spec) {
    const { pod, network, folders, logFile } = context;
    const { name, namespace } = pod.metadata;
    const image = imageFor(spec.image, folders);
    const variables = await variablesOf(pod, spec);
    const user = asUser(pod, image, variables);
    const entrypoint = spec.command ?? image.Entrypoint ?? [];
    const args = spec.args ?? (spec.command ? [] : (image.Cmd ?? []));
    const command = [...entrypoint, ...args].map((word) => expand(word, variables));
    const enter = `chroot root sh -c 'echo entered the image; exec "$@"' sh`;
    const main = `${enter} ${user} ${quote(...command)}`;
    const script = [
        `hostname ${name}`,
        ...(await mountCommands(context, spec, image)),
        // In a shared namespace, this shell stays process 1, in place of the pause container.
        pod.spec.shareProcessNamespace ? `${main}; exit` : `exec ${main}`,
    ];
    const cwd = mkdtempSync(join(folders.scratch, 'container-'));
    writeNameFiles(cwd, context);
    const namespaces = [
        ...['nsenter', `--net=/run/netns/${network.name}`],
        ...['unshare', '--mount', '--pid', '--uts', '--ipc', '--kill-child'],
    ];
    const program = start([...namespaces, 'sh', '-ec', script.join('\n')], { cwd, logFile, name });
    // Before this line, `kubectl exec` would run among the files of the host.
    await program.shows(/entered the image/);
    const entry = join(folders.scratch, `enter.${namespace}.${name}.${spec.name}`);
    const target = `"${mainProcess(program, pod)}"`;
    writeFileSync(entry, `exec nsenter --target ${target} -m -n -p -u -i --root ${user} "$@"`);
    void program.ended.then(() => rmSync(entry));
    return program;
}
/** Sends SIGTERM to the main process, and kills the container after the grace period. */
export async function stopContainer(container, pod) {
    await shell(`for pid in ${mainProcess(container, pod)}; do kill $pid || true; done`);
    await container.end(pod.spec.terminationGracePeriodSeconds * 1000);
}
/** Returns a script in place of `kubectl`, whose `exec` enters the container without a kubelet. */
export function kubectlScript({ programs, scratch }, namespace) {
    return `#!/bin/bash
    [ "$1" = exec ] || exec ${programs}/bin/kubectl "$@"
    container='*'
    while shift && [ "$1" != -- ]; do
      case $1 in
        -i) has_input=true ;;
        -c) shift; container=$1 ;;
        *) pod=$(basename "$1") ;;
      esac
    done
    shift
    [ "$has_input" ] || exec </dev/null
    exec sh ${scratch}/enter.${namespace}.$pod.$container "$@"`;
}
