import { isDeepStrictEqual } from 'node:util'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const PROGRAMS = 60

interface Item {
  id: number
  count: number
}
interface Order {
  plan: string
  note?: string | undefined
  address: { city: string }
  items: Item[]
  done: Item[]
  stock: Map<string, Item>
}

/** The older schema. It strips fields at every depth, and shows a plan that it lacks as 'free'. */
function parse({ plan, note, address, items, done, stock }: Order): Order {
  const item = ({ id, count }: Item) => ({ id, count })
  return {
    plan: plan === 'gold' ? plan : 'free',
    ...(note !== undefined && { note }),
    address: { city: address.city },
    items: items.map(item),
    done: done.map(item),
    stock: new Map([...stock].map(([name, each]) => [name, item(each)])),
  }
}

/** A value of the newer program, with a field of its own at every depth. */
function newerOrder(size: number): Order {
  const item = (id: number) => ({ id, count: 0, gift: { for: id } })
  const order = {
    plan: 'platinum',
    note: 'ring',
    coupon: 'x',
    address: { city: 'Oslo', floor: 3 },
    items: Array.from({ length: size }, (_, id) => item(id)),
    done: [item(10)],
    stock: new Map([['a', item(11)]]),
  }
  return order
}

/** @param id Is new to the order. */
type Change = (order: Order, id: number) => Order

const inPlace =
  (change: (order: Order, id: number) => unknown): Change =>
  (order, id) => {
    change(order, id)
    return order
  }
const raised = (item: Item) => ({ ...item, count: item.count + 1 })

const CHANGES = {
  nothing: (order) => order,
  clone: (order) => structuredClone(order),
  upgrade: (order) => ({ ...order, plan: 'gold' }),
  'remove the note': ({ note: _, ...order }) => order,
  move: (order, id) => ({ ...order, address: { ...order.address, city: `city ${id}` } }),
  'copy all items': (order) => ({ ...order, items: order.items.map(raised) }),
  'copy one item': (order) => ({
    ...order,
    items: order.items.map((item, i) => (i === 1 ? raised(item) : item)),
  }),
  'count in place': inPlace(({ items: [first] }) => first && Object.assign(first, raised(first))),
  'renumber in place': inPlace(({ items: [first] }, id) => first && Object.assign(first, { id })),
  reverse: inPlace(({ items }) => items.reverse()),
  prepend: inPlace(({ items }, id) => items.unshift({ id, count: 1 })),
  'drop the first': inPlace(({ items }) => items.shift()),
  finish: inPlace(({ items, done }) => done.push(...items.splice(0, 1))),
  restock: inPlace(({ stock }) => stock.set('a', raised(stock.get('a')!))),
} satisfies Record<string, Change>

/** Changes whose copied items may have come from anywhere, once a second change is added. */
const COPYING = /clone|copy/

/**
 * A program with an older schema changes a newer program's value. It must store what the same change
 * makes of the whole value, or be refused. A single change is never refused.
 */
export const playVersions: Workload = (seed) => {
  const pick = picker(seed, 'versions')
  return onCluster({ seed, nodes: 1, node: { antiEntropy: false } }, async (cluster) => {
    const client = await connectSdk(cluster, 'app')
    for (let i = 0; i < PROGRAMS; i += 1) {
      const isAsync = pick([false, true])
      const check = (value: unknown) => ({ value: parse(value as Order) })
      const validate = isAsync ? async (value: unknown) => check(value) : check
      const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const
      const orders = client.withPrefix<Order>('order/', { schema })
      let names = Array.from({ length: pick([1, 2, 3]) }, () => pick(namesOf(CHANGES)))
      // A copy that has also moved to another list, or has a new id, is a new item.
      if (names.some((name) => COPYING.test(name))) {
        names = names.filter((name) => name !== 'finish' && name !== 'renumber in place')
      }
      const change = (order?: Order) =>
        names.reduce((each, name, step) => CHANGES[name](each, 20 + step), order!)
      const size = pick([1, 2, 4])
      await client.set('order/k', newerOrder(size))
      const write = pick([
        () => orders.update('k', change),
        () => orders.transaction(async (t) => t.set('k', change(await t.get('k')))),
      ])
      const refusal = await write().then(
        () => undefined,
        (error: Error) => error.message,
      )
      const mayBeRefused = names.length > 1 && refusal?.includes('unclear which')
      const expected = mayBeRefused ? newerOrder(size) : change(newerOrder(size))
      const stored = await client.get('order/k')
      if (!isDeepStrictEqual(structuredClone(stored), structuredClone(expected))) {
        return `schema-changes-value: ${names.join(', ')}: ${refusal ?? JSON.stringify(stored)}`
      }
    }
    return undefined
  })
}
