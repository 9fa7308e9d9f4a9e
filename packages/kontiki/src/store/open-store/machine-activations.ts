/** Lets additional state machines participate in the activations of the store's features. */
import {
  type Activation,
  type ActivationHooks,
  type ActiveFeatures,
  type Features,
  featuresOfMachine,
  type InitialStates,
  qualifiedFeatures,
  type Runner,
} from '../../consensus/state-machine/index.ts'

export function hooksForMachines(
  host: ActiveFeatures,
  machines: ReadonlyMap<string, Runner>,
): ActivationHooks {
  const additional = [...machines].flatMap(([name, { features }]) => {
    return features?.hooks == null ? [] : [{ name, features, hooks: features.hooks }]
  })
  return {
    initialStates() {
      const states = additional.map(({ name, hooks }) => [name, hooks.initialStates()['']])
      return Object.fromEntries(states.filter(([, state]) => state !== undefined))
    },
    trials(activation) {
      return additional.flatMap(({ name, hooks }) => {
        const part = activationOfMachine(name, activation, activation.initialStates)
        if (part === null) return []
        const own = qualifiedFeatures(name, part)
        // If the dry run fails, leave out only this machine's features, so the others activate.
        const withhold = (all: Activation): Activation => {
          return { ...all, names: all.names.filter((one) => !own.includes(one)) }
        }
        return hooks.trials(part).map((trial) => ({ ...trial, machine: name, withhold }))
      })
    },
    *beforeActivation(activation) {
      for (const { name, hooks } of additional) {
        const part = activationOfMachine(name, activation)
        if (part !== null) yield* hooks.beforeActivation(part)
      }
    },
    *afterActivation(index) {
      for (const { hooks } of additional) yield* hooks.afterActivation(index)
    },
    activated(_previous, states) {
      for (const { name, features } of additional) {
        const part = activationOfMachine(name, host.active as Features, states)
        if (part !== null) features.activate(part)
      }
    },
  }
}

function activationOfMachine(
  name: string,
  host: Features,
  states: InitialStates = {},
): Activation | null {
  const features = featuresOfMachine(name, host)
  if (features === null || !Object.hasOwn(states, name)) return features
  return { ...features, initialStates: { '': states[name] as string } }
}
