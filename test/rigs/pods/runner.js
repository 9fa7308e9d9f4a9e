/** Starts Kubernetes in the sandbox, and runs the chosen scenarios in it. */
import { watch } from './api.js';
import { startPaymentProvider } from './app-scenarios.js';
import { report, shell, timed } from './commands.js';
import { startControlPlane } from './control-plane.js';
import { Namespace } from './namespace.js';
import { createNetwork } from './network.js';
import { startNodes } from './nodes.js';
import { scenarios } from './scenarios.js';
import { provisionVolumes } from './volumes.js';
async function startCluster(folders) {
    await createNetwork();
    await startControlPlane(folders);
    await provisionVolumes();
    await startPaymentProvider();
    const slices = await watch('/apis/discovery.k8s.io/v1/endpointslices');
    return { folders, slices, ...(await startNodes(folders)) };
}
/** Prints the result of a scenario, and resolves to whether it has passed. */
async function runScenario(scenario, cluster) {
    const { name, summary, run } = scenario;
    const beganAt = performance.now();
    const namespace = await Namespace.open(scenario.namespace ?? name, cluster);
    try {
        report(beganAt, `ok      ${name}: ${(await run(namespace)) ?? summary}`);
        return true;
    }
    catch (error) {
        report(beganAt, `FAILED  ${name}: ${error.message}`);
        return false;
    }
    finally {
        await namespace.close();
    }
}
export async function runScenarios(plan) {
    const version = await shell('kube-apiserver --version');
    const cluster = await timed(`started ${version}`, () => startCluster(plan.folders));
    const chosen = scenarios.filter(({ name }) => plan.scenarios.includes(name));
    // The jobs share one iterator, so each scenario runs once.
    const waiting = chosen.values();
    const failed = [];
    const work = async () => {
        for (const scenario of waiting) {
            if (!(await runScenario(scenario, cluster)))
                failed.push(scenario.name);
        }
    };
    await Promise.all(Array.from({ length: plan.jobs }, work));
    console.log(`${chosen.length - failed.length} passed, ${failed.length} failed`);
    if (failed.length > 0)
        throw new Error(`these scenarios have failed: ${failed.join(' ')}`);
}
