/**
 * The certificates and command lines that kubeadm writes for a control plane. kubeadm refuses an
 * address on loopback. So it gets one that is reserved for documentation, and which is replaced in
 * all that it writes. Its phases here only write files.
 */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
const placeholder = '192.0.2.1';
async function kubeadm(args, folder = '') {
    const env = { ...process.env, KUBEADM_INIT_DRYRUN_DIR: folder };
    return (await promisify(execFile)('kubeadm', args, { env })).stdout;
}
export async function kubernetesVersion() {
    return (await kubeadm(['version', '--output=short'])).trim();
}
/** The folder of one machine of the control plane, in place of its `/etc/kubernetes`. */
export class Machine {
    name;
    folder;
    dataDir;
    /** The free ports that replace those of kubeadm. */
    #ports;
    constructor(name, parent, ports) {
        this.name = name;
        this.folder = join(parent, name);
        this.dataDir = join(this.folder, 'data');
        this.#ports = ports;
    }
    /** Returns the URL that replaces the one with a usual port. */
    url(port, scheme = 'https') {
        return `${scheme}://127.0.0.1:${this.#ports[port]}`;
    }
    /** Creates the certificates. Like `kubeadm join`, a later machine copies the authority. */
    async prepare(version, first) {
        mkdirSync(join(this.folder, 'pki/etcd'), { recursive: true });
        writeFileSync(join(this.folder, 'kubeadm.yaml'), this.#configuration(version));
        if (first !== undefined) {
            for (const file of ['pki/etcd/ca.crt', 'pki/etcd/ca.key']) {
                cpSync(join(first.folder, file), join(this.folder, file));
            }
            for (const name of ['etcd-server', 'etcd-peer'])
                await this.#phase('certs', name);
            return;
        }
        await this.#phase('certs', 'all');
        for (const name of ['super-admin', 'controller-manager', 'scheduler']) {
            await this.#phase('kubeconfig', name, `--kubeconfig-dir=${this.folder}`);
            const path = join(this.folder, `${name}.conf`);
            writeFileSync(path, this.#local(readFileSync(path, 'utf8')));
        }
    }
    /** Returns the command of a static pod, such as `etcd` or `kube-apiserver`. */
    async command(pod) {
        const phase = pod === 'etcd' ? [pod, 'local'] : ['control-plane', pod.replace('kube-', '')];
        await this.#phase(...phase, '--dry-run');
        const manifest = readFileSync(join(this.folder, 'dry-run', `${pod}.yaml`), 'utf8');
        const [{ command, args = [] }] = parse(this.#local(manifest)).spec.containers;
        return [...command, ...args];
    }
    /** The certificate with which the API server uses etcd. */
    get etcdClient() {
        const read = (name) => readFileSync(join(this.folder, 'pki', name));
        const [cert, key] = [read('apiserver-etcd-client.crt'), read('apiserver-etcd-client.key')];
        return { ca: read('etcd/ca.crt'), cert, key };
    }
    get administrator() {
        const [{ user }] = parse(readFileSync(join(this.folder, 'super-admin.conf'), 'utf8')).users;
        return {
            ca: readFileSync(join(this.folder, 'pki/ca.crt')),
            cert: Buffer.from(user['client-certificate-data'], 'base64'),
            key: Buffer.from(user['client-key-data'], 'base64'),
        };
    }
    #phase(...args) {
        const config = `--config=${join(this.folder, 'kubeadm.yaml')}`;
        return kubeadm(['init', 'phase', ...args, config], join(this.folder, 'dry-run'));
    }
    #local(text) {
        return text
            .replaceAll(placeholder, '127.0.0.1')
            .replaceAll('/etc/kubernetes', this.folder)
            .replace(/(?<=127\.0\.0\.1:|--secure-port=)\d+/g, (port) => `${this.#ports[port]}`);
    }
    /** With a version, kubeadm does not ask the internet for the newest one. */
    #configuration(kubernetesVersion) {
        const apiVersion = 'kubeadm.k8s.io/v1beta4';
        const machine = {
            apiVersion,
            kind: 'InitConfiguration',
            localAPIEndpoint: { advertiseAddress: placeholder },
            nodeRegistration: { name: this.name, criSocket: `unix://${this.folder}/unused.sock` },
        };
        const cluster = {
            apiVersion,
            kind: 'ClusterConfiguration',
            kubernetesVersion,
            certificatesDir: join(this.folder, 'pki'),
            apiServer: { certSANs: ['127.0.0.1'] },
            etcd: { local: { dataDir: this.dataDir } },
        };
        return `${stringify(machine)}---\n${stringify(cluster)}`;
    }
}
/** Returns a command in which these flags replace those with the same names. */
export function withFlags(command, ...flags) {
    const nameOf = (flag) => flag.replace(/=.*/, '');
    return [...command.filter((word) => !flags.map(nameOf).includes(nameOf(word))), ...flags];
}
