/** The state machine of the group `machine`. */
import { defineMachine } from 'kontiki'

export const seats = defineMachine({
  version: 1,
  state: () => ({ owners: new Map<number, { name: string; paid: boolean }>() }),
  commands: {
    take(state, list: number[]) {
      for (const seat of list) state.owners.set(seat, { name: `name ${seat}`, paid: true })
    },
  },
  queries: {
    count: (state) => state.owners.size,
    owner: (state, seat: number) => state.owners.get(seat),
  },
})
