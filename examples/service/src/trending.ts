/** A state machine that ranks the items of the latest sales. Its state is in memory. */
import { defineMachine } from 'kontiki'

const salesMax = 100

interface Sale {
  key: string
  item: string
}

export const trending = defineMachine({
  version: 1,
  state: () => ({ sales: [] as Sale[] }),
  commands: {
    record({ sales }, sale: Sale) {
      if (sales.some(({ key }) => key === sale.key)) return // a job can run twice
      sales.push(sale)
      if (sales.length > salesMax) sales.shift()
    },
  },
  queries: {
    items: ({ sales }) =>
      [...Map.groupBy(sales, ({ item }) => item)]
        .map(([item, { length }]) => ({ item, sales: length }))
        .sort((a, b) => b.sales - a.sales),
  },
})
