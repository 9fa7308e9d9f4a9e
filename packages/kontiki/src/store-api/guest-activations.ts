/** Lets the machines beside a store participate in the activations of the store's features. */
import {
  type Activation,
  type ActivationHooks,
  type ActiveFeatures,
  type Features,
  featuresOfGuest,
  guestFeatures,
  type InitialStates,
  type Runner,
} from '../state-machine/index.ts'

export function hooksForGuests(
  host: ActiveFeatures,
  machines: ReadonlyMap<string, Runner>,
): ActivationHooks {
  const guests = [...machines].flatMap(([name, { features }]) => {
    return features?.hooks == null ? [] : [{ name, features, hooks: features.hooks }]
  })
  return {
    initialStates() {
      const states = guests.map(({ name, hooks }) => [name, hooks.initialStates()['']])
      return Object.fromEntries(states.filter(([, state]) => state !== undefined))
    },
    trials(activation) {
      return guests.flatMap(({ name, hooks }) => {
        const part = partOfGuest(name, activation, activation.initialStates)
        if (part === null) return []
        const own = guestFeatures(name, part)
        // A guest whose migration fails must not hold up the store and the other guests.
        const withhold = (all: Activation): Activation => {
          return { ...all, names: all.names.filter((one) => !own.includes(one)) }
        }
        return hooks.trials(part).map((trial) => ({ ...trial, machine: name, withhold }))
      })
    },
    activated(_previous, states) {
      for (const { name, features } of guests) {
        const part = partOfGuest(name, host.active as Features, states)
        if (part !== null) features.activate(part)
      }
    },
  }
}

function partOfGuest(name: string, host: Features, states: InitialStates = {}): Activation | null {
  const features = featuresOfGuest(name, host)
  if (features === null || !Object.hasOwn(states, name)) return features
  return { ...features, initialStates: { '': states[name] as string } }
}
