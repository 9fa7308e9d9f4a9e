/** Stands in for the network plug-in: one bridge, and a new address for each pod. */
import { shell } from './commands.js';
/** The address at which pods reach the name server and the payment provider. */
export const bridgeAddress = '10.77.0.1';
export async function createNetwork() {
    // `ip netns` keeps its names in /run. A bridge without a fixed MAC address takes that of a port.
    await shell(`mount -t tmpfs none /run
    ip link set lo up
    ip link add pods address 02:00:00:00:00:01 type bridge
    ip address add ${bridgeAddress}/16 dev pods
    ip link set pods up`);
}
export class PodNetwork {
    static #count = 0;
    name;
    address;
    constructor() {
        const number = PodNetwork.#count++;
        this.name = `pod${number}`;
        this.address = `10.77.${1 + Math.floor(number / 250)}.${1 + (number % 250)}`;
    }
    async create() {
        const { name, address } = this;
        await shell(`flock /run ip netns add ${name}
      ip link add ${name} up type veth peer name eth0 netns ${name}
      ip -n ${name} address add ${address}/16 dev eth0
      ip -n ${name} link set eth0 up
      ip -n ${name} link set lo up`);
    }
    async connect() {
        await shell(`ip link set ${this.name} master pods`);
    }
    /** Afterwards packets to the pod get no answer, as if its node had lost power. */
    async disconnect() {
        await shell(`ip link set ${this.name} nomaster`);
    }
    async remove() {
        await shell(`ip link delete ${this.name}; ip netns delete ${this.name}`);
    }
}
