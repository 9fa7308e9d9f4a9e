/** What happens to the control plane during the writes. After each fault, all of it runs again. */
import { setTimeout as delay } from 'node:timers/promises';
/** Longer than an election. */
const outageMs = 5000;
export const faults = [
    { name: 'restart each member in turn', isHarmless: true, strike: restartInTurn },
    {
        name: 'kill the leader',
        async strike(plane) {
            const [leader] = await plane.byRole();
            await leader.stop('SIGKILL');
            await delay(outageMs);
            await leader.run();
        },
    },
    {
        name: 'pause the leader',
        async strike(plane) {
            const [leader] = await plane.byRole();
            leader.signal('SIGSTOP');
            await delay(outageMs);
            leader.signal('SIGCONT');
            await leader.ready();
        },
    },
    {
        name: 'kill the API server',
        async strike(plane) {
            await plane.apiServer.stop('SIGKILL');
            await plane.runApiServer();
        },
    },
    {
        name: 'pause the API server',
        async strike({ apiServer }) {
            apiServer.signal('SIGSTOP');
            await delay(outageMs);
            apiServer.signal('SIGCONT');
        },
    },
    {
        name: 'kill all members',
        async strike({ members }) {
            await Promise.all(members.map((member) => member.stop('SIGKILL')));
            await Promise.all(members.map((member) => member.run()));
        },
    },
    {
        name: 'replace the leader by an empty member',
        async strike(plane) {
            const [leader, other] = await plane.byRole();
            await leader.lose(other);
            await leader.join(other);
        },
    },
    { name: 'restart each member in turn', isHarmless: true, strike: restartInTurn },
];
/** The leader is first, so that its successor is restarted too. */
async function restartInTurn(plane) {
    for (const member of await plane.byRole()) {
        await member.stop('SIGTERM');
        await member.run();
    }
}
