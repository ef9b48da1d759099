import { MapEditor } from '../../../packages/kv/src/cluster/members/map-editor'
import { KeyspaceRules } from '../../../packages/kv/src/replication/coordinator/keyspace-rules'
import { BlockKeeper } from '../../../packages/kv/src/services/keyspaces/block-keeper'
import { Permissions } from '../../../packages/protocol/src'
import { type PlantedBug, replace } from './planted-bug'

/** Bugs that let one keyspace reach into another. */
export const KEYSPACE_BUGS: readonly PlantedBug[] = [
  {
    name: 'a node keeps the cells of a purged keyspace when its number is reused',
    hasDatacenters: true,
    needs: [],
    workload: 'keyspaces',
    seedsMax: 12,
    rules: ['stray-cells'],
    plant: () => replace(BlockKeeper, 'empty', () => async () => {}),
  },
  {
    // The first attempt must arrive after the resent one, and after its caller's next edit.
    rig: 'tests',
    name: 'the refusal of a resent edit of keyspaces is not recorded',
    suites: ['packages/kv/test/cluster/members/refused-edits'],
    tests: 'late first attempt',
    plant: () =>
      replace(
        MapEditor,
        'editKeyspaces',
        (original) =>
          function (this: MapEditor, call: object, deadlineMs: number) {
            return original.call(this, { ...call, isRepeat: false }, deadlineMs)
          },
      ),
  },
  {
    // The hint must outlast the purge and the next creation.
    rig: 'tests',
    name: 'a hint for a purged keyspace is stored in the next one with its number',
    suites: ['packages/kv/test/services/keyspaces/block-keeper'],
    tests: 'a node was down',
    plant: () =>
      replace(
        BlockKeeper,
        'refusalOf',
        (refusalOf) =>
          function (this: BlockKeeper, cell: Buffer, at: number, partition: number) {
            const { open, blockSize } = this as unknown as { open: unknown[]; blockSize: number }
            const isOpen = open[Math.floor(partition / blockSize)] !== undefined
            return isOpen ? undefined : refusalOf.call(this, cell, at, partition)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a request in progress follows its keyspace to another name',
    suites: ['packages/server/test/protocols/renamed-keyspace'],
    tests: 'during requests',
    plant: () =>
      replace(
        KeyspaceRules,
        'refusalById',
        (refusalById) =>
          function (this: KeyspaceRules, id: number) {
            return refusalById.call(this, id)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a grant reaches another keyspace',
    suites: ['packages/protocol/test/access/keyspace-permissions'],
    plant: () =>
      replace(
        Permissions,
        'inKeyspace',
        (inKeyspace) =>
          function (this: Permissions, id: number) {
            const granted = this.list.keyspaces?.[0]?.id
            return inKeyspace.call(this, id === 0 ? 0 : (granted ?? id))
          },
      ),
  },
]
