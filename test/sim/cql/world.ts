import {
  type TableOptions,
  type TableWorld,
  withTables,
} from '../../../packages/tables/test/cql/cluster'

/** Plays a workload on a cluster with tables, and returns the rule that it has found broken. */
export async function onTables(
  options: TableOptions,
  play: (world: TableWorld) => Promise<string | undefined>,
): Promise<string | undefined> {
  let broken: string | undefined
  await withTables(options, async (world) => {
    broken = await play(world)
  })
  return broken
}
