import { KeyedRandom } from '@cassiopeia/env'

/** Plays one seed. Returns the broken rule with its evidence, if there is one. */
export type Workload = (seed: number) => Promise<string | undefined>

export function picker(seed: number, name: string): <Item>(items: readonly Item[]) => Item {
  const random = new KeyedRandom(seed, name)
  return (items) => items[random.below(items.length)]!
}

export function namesOf<Table extends object>(table: Table): (keyof Table & string)[] {
  return Object.keys(table) as (keyof Table & string)[]
}
