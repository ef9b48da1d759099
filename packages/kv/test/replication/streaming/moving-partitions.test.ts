import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { MovingPartitions } from '../../../src/replication/streaming/moving-partitions'

/** A map of one partition, which this node is copying. */
function viewAt(version: number): ClusterView {
  const row = { version, holders: [0], targets: [0, 1], move: { stage: 'copying', joiner: 1 } }
  const map = { epoch: version, versions: Uint32Array.of(version), rows: new Map([[0, row]]) }
  const view = { map, table: { partitionCount: 1 }, ownIndex: 1, rowOf: () => row }
  return view as unknown as ClusterView
}

test.each([
  ['under the same version', 5, [5], 'copy'],
  ['under an earlier version', 5, [7], 'open'],
  ['before the row changed', 5, [5, 7], 'open'],
  ['without a scheme', undefined, [5], 'open'],
] as const)(
  'moving rows: a node has opened a partition %s: it keeps only the copy of this move',
  (_, fillVersion, versions, work) => {
    const closed = new Set<number>()
    const rows = new MovingPartitions({
      closed,
      hasJoined: () => true,
      fillVersionOf: () => fillVersion,
    })
    for (const version of versions) rows.update(viewAt(version))
    expect([rows.waiting(work).length, closed.has(0)]).toEqual([1, work === 'open'])
  },
)
