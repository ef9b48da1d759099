import type { MemberStatus, NodeStatus } from '@cassiopeia/protocol'
import type { Sample } from './exposition'
import { by, counter, gauge, type Metric } from './metric'

/** One sample for each other member. */
function samplesByPeer(
  status: NodeStatus,
  read: (member: MemberStatus) => number,
): readonly Sample[] {
  return status.members
    .filter(({ id }) => id !== status.nodeId)
    .map((member) => ({ labels: { peer: member.address }, value: read(member) }))
}

function secondsByRepository(
  status: NodeStatus,
  field: 'ageMs' | 'everyMs' | 'testAgeMs',
): readonly Sample[] {
  return (status.backups ?? []).flatMap(({ to, [field]: ms = null }) =>
    ms === null ? [] : [{ labels: { repository: to }, value: ms / 1000 }],
  )
}

/** Metrics of the cluster as a node sees it, and of the work that keeps replicas equal. */
export const CLUSTER_METRICS: readonly Metric[] = [
  gauge(
    'cassiopeia_cluster_epoch',
    'The epoch of the cluster map; 0 until the cluster has formed.',
    ({ status }) => status.epoch,
  ),
  gauge(
    'cassiopeia_members',
    'Members of the cluster, by their state as this node sees it.',
    ({ status }) => {
      const states = { alive: 0, suspected: 0, unknown: 0 }
      for (const { state } of status.members) states[state] += 1
      return by('state', states)
    },
  ),
  gauge(
    'cassiopeia_problem_seconds',
    'How long a problem has lasted that an operator should solve; cassio status shows the details.',
    ({ status: { problems = [] } }) =>
      problems.map(({ kind, node, sinceMs }) => {
        return { labels: { problem: kind, node }, value: sinceMs / 1000 }
      }),
  ),
  gauge(
    'cassiopeia_partitions',
    'Partitions: whole (all replicas are live), degraded (at least a quorum is live) and unavailable.',
    ({ partitions }) => partitions && by('state', { ...partitions }),
  ),
  gauge(
    'cassiopeia_peer_connected',
    '1 if this node has a connection to the member, or has closed it only because it was idle.',
    ({ status }) => samplesByPeer(status, ({ connected }) => Number(connected)),
  ),
  gauge(
    'cassiopeia_peer_latency_seconds',
    'Usual response time of the member; 0 until it has been measured.',
    ({ status }) => samplesByPeer(status, ({ latencyMs }) => latencyMs / 1000),
  ),
  gauge(
    'cassiopeia_peer_suspicion',
    'Phi of the failure detector. From --phi-threshold (8) on, the member counts as not live.',
    ({ status }) => samplesByPeer(status, ({ phi }) => phi),
  ),
  counter(
    'cassiopeia_read_hedges',
    'Reads that were sent to another replica because the first one was slow.',
    ({ status }) => status.counters.hedges,
  ),
  counter(
    'cassiopeia_read_repairs',
    'Reads that found different versions and repaired them.',
    ({ status }) => status.counters.readRepairs,
  ),
  counter(
    'cassiopeia_slices',
    'Reads of several elements of a large collection that this node has coordinated.',
    ({ status }) => status.counters.slices,
  ),
  counter(
    'cassiopeia_slice_mismatches',
    'Slices in which a replica had to send its elements, because their hash differed.',
    ({ status }) => status.counters.sliceMismatches,
  ),
  counter(
    'cassiopeia_mutations',
    'Writes of several elements of a large collection that this node has coordinated.',
    ({ status }) => status.counters.mutations,
  ),
  counter(
    'cassiopeia_tombstone_piles',
    'Partitions that were compared early, because reads had passed 10,000 tombstones there.',
    ({ status }) => status.counters.tombstonePiles,
  ),
  counter(
    'cassiopeia_write_restamps',
    'Writes that needed a new stamp, above a newer version.',
    ({ status }) => status.counters.restamps,
  ),
  counter(
    'cassiopeia_dead_collections',
    'Large collections that were deleted, replaced or have expired: found, and removed for good.',
    ({ status: { counters } }) =>
      by('step', { found: counters.generationsEnded!, removed: counters.generationsRemoved! }),
  ),
  counter(
    'cassiopeia_dead_collection_cells',
    'Cells of such collections that this node has deleted.',
    ({ status }) => status.counters.elementsRemoved,
  ),
  counter(
    'cassiopeia_sweep_cells',
    'Cells of CQL tables that the sweep has read, removed, rewritten, or dropped with their table.',
    ({ status: { counters } }) =>
      by('action', {
        read: counters.rowCellsRead!,
        removed: counters.rowCellsRemoved!,
        rewritten: counters.rowCellsRewritten!,
        dropped: counters.deadTableCells!,
      }),
  ),
  counter(
    'cassiopeia_sweep_partitions',
    'Partitions that the sweep of CQL tables has passed over, or has asked repair to compare.',
    ({ status: { counters } }) =>
      by('step', { swept: counters.sweepPasses!, asked: counters.sweepProofsAsked! }),
  ),
  counter(
    'cassiopeia_replica_refusals',
    'Requests from other nodes that this replica has refused.',
    ({ status }) => status.counters.refusals,
  ),
  gauge(
    'cassiopeia_hints_bytes',
    'Hints: writes that this node stores for members that missed them.',
    ({ status }) => status.hints.bytes,
  ),
  gauge(
    'cassiopeia_hints_oldest_seconds',
    'Age of the oldest hint; 0 without hints.',
    ({ status }) => status.hints.oldestMs / 1000,
  ),
  counter(
    'cassiopeia_hints',
    'Hints that were stored (kept), replayed, refused by their member, expired or dropped.',
    ({ status: { counters } }) => {
      const { hintsKept, hintsReplayed, hintsRefused, hintsExpired, hintsDropped } = counters
      return by('event', {
        kept: hintsKept!,
        replayed: hintsReplayed!,
        refused: hintsRefused!,
        expired: hintsExpired!,
        dropped: hintsDropped!,
      })
    },
  ),
  counter(
    'cassiopeia_repair_partitions',
    'Partitions that this node has compared: verified (all replicas are equal) or differed.',
    ({ status: { counters } }) =>
      by('result', {
        verified: counters.partitionsVerified!,
        differed: counters.partitionsDiffered!,
      }),
  ),
  counter(
    'cassiopeia_repair_comparisons',
    'Partitions that this node has verified, by what was read: partial (only new data) or full.',
    ({ status: { repair } }) => by('kind', repair.comparisons ?? { partial: 0, full: 0 }),
  ),
  gauge(
    'cassiopeia_repair_full_due_partitions',
    'Partitions led by this node that wait for a full comparison.',
    ({ status }) => status.repair.fullDue,
  ),
  counter(
    'cassiopeia_repair_restored_cells',
    'Cells that this node had lost unnoticed, until a full comparison brought them back. Check its disk.',
    ({ status }) => status.counters.cellsRestored,
  ),
  counter(
    'cassiopeia_repair_bytes',
    'Bytes of cells that repair has copied between replicas.',
    ({ status }) => status.counters.bytesRepaired,
  ),
  gauge(
    'cassiopeia_repair_unverified_seconds',
    'Time since the last verification of the partition that has waited longest; absent while any partition has never been verified.',
    ({ status: { repair } }) => (repair.unverifiedMs < 0 ? undefined : repair.unverifiedMs / 1000),
  ),
  gauge(
    'cassiopeia_repair_never_verified_partitions',
    'Partitions led by this node that have never been verified.',
    ({ status }) => status.repair.neverVerified,
  ),
  gauge(
    'cassiopeia_moves_pending',
    'Replicas that still have to move after a change of members; 0 when all have arrived.',
    ({ status: { move } }) => (move ? move.total - move.done : 0),
  ),
  counter(
    'cassiopeia_moved_bytes',
    'Data that this node has received because members changed.',
    ({ status }) => status.counters.bytesMoved,
  ),
  gauge(
    'cassiopeia_backup_age_seconds',
    'Age of the last backup to a repository; absent before the first one.',
    ({ status }) => secondsByRepository(status, 'ageMs'),
  ),
  gauge(
    'cassiopeia_backup_interval_seconds',
    'Interval of the backups to a repository; absent unless they run on a schedule.',
    ({ status }) => secondsByRepository(status, 'everyMs'),
  ),
  gauge(
    'cassiopeia_backup_test_age_seconds',
    'Time since `cassio backups --test` last succeeded for a repository; absent before that.',
    ({ status }) => secondsByRepository(status, 'testAgeMs'),
  ),
  gauge(
    'cassiopeia_restore_done_ratio',
    'How much of a full restore is done, from 0 to 1; absent unless one is unfinished.',
    ({ status }) => status.restore?.done,
  ),
]

export const LEASE_METRICS: readonly Metric[] = [
  gauge(
    'cassiopeia_leases_held',
    'Leases that are held in the keyspaces whose leading keeper is on this node.',
    ({ leases }) => leases?.kept?.held,
  ),
  gauge(
    'cassiopeia_leases_overdue',
    'Held leases that have been silent for half of their time to live, as that node sees them.',
    ({ leases }) => leases?.kept?.overdue,
  ),
  counter(
    'cassiopeia_leases_taken',
    'Leases that were taken through this node.',
    ({ leases }) => leases?.taken ?? 0,
  ),
  counter(
    'cassiopeia_leases_ended',
    'Leases that this node has ended, by cause: released, or silent.',
    ({ leases }) => by('cause', { released: leases?.released ?? 0, silent: leases?.silent ?? 0 }),
  ),
  counter(
    'cassiopeia_lease_keys_deleted',
    'Keys that this node has deleted because their lease was over.',
    ({ leases }) => leases?.deletedKeys ?? 0,
  ),
]
