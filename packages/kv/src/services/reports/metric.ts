import type { Usage } from '@cassiopeia/env'
import type { NodeStatus } from '@cassiopeia/protocol'
import type { StoreStats } from '@cassiopeia/storage'
import type { MemoryPlan } from '../../base/common/memory-plan'
import type { RequestSeries } from '../../base/telemetry/request-times'
import type { QuotaUsage } from '../../cluster/access/user-quotas'
import type { PartitionStates } from '../../cluster/health/partition-states'
import type { MetricSamples, Sample, TimeSample } from './exposition'

/** The data from which a node's metrics are computed on request. */
export interface MetricSources {
  readonly status: NodeStatus
  readonly store: StoreStats
  readonly memory: MemoryPlan
  /** The bytes in use, by the name of the budget. */
  readonly memoryUse: Readonly<Record<string, number>>
  readonly requests: readonly RequestSeries[]
  /** Estimates how many requests the keyspace with this id has had so far. */
  readonly requestsIn: (keyspaceId: number) => number
  readonly replicasToRebuild: number
  readonly stalledRequests: number
  readonly loopDelays: TimeSample
  /** undefined until the cluster has formed. */
  readonly partitions: PartitionStates | undefined
  readonly startedWallMs: number
  readonly usage: Usage | undefined
  /** undefined until leases are used. */
  readonly leases?: LeaseCounts | undefined
  /** undefined until a bucket for files is used. */
  readonly bucket?: BucketCounts | undefined
  /** The usage of each user that has quotas. */
  readonly quotas?: readonly QuotaUsage[]
}

export interface Metric {
  readonly name: string
  readonly type: MetricSamples['type']
  readonly help: string
  read(sources: MetricSources): readonly Sample[] | readonly TimeSample[]
}

/** Reads a metric: one number, a list of samples with labels, or undefined if it has no value. */
type Reading = (sources: MetricSources) => number | undefined | readonly Sample[]

export function counter(name: string, help: string, read: Reading): Metric {
  return { name: `${name}_total`, type: 'counter', help, read: samplesBy(read) }
}

export function gauge(name: string, help: string, read: Reading): Metric {
  return { name, type: 'gauge', help, read: samplesBy(read) }
}

/** One sample for each value of a label. */
export function by(label: string, values: Readonly<Record<string, number>>): readonly Sample[] {
  return Object.entries(values).map(([name, value]) => ({ labels: { [label]: name }, value }))
}

function samplesBy(read: Reading): Metric['read'] {
  return (sources) => {
    const found = read(sources)
    if (found === undefined) return []
    return typeof found === 'number' ? [{ value: found }] : found
  }
}

/** Counts of a node's work on leases since it started. */
export interface LeaseCounts {
  readonly taken: number
  readonly released: number
  /** Leases that this node has ended because their holder was silent. */
  readonly silent: number
  readonly deletedKeys: number
  /** The leases of the keyspaces whose leading `LeaseKeeper` is on this node. */
  readonly kept: { readonly held: number; readonly overdue: number } | undefined
}

/** Counts of a node's work with the object store's bucket for files, since the node started. */
export interface BucketCounts {
  /** Bytes moved to the bucket. `backBytes` were moved back to the replicas. */
  readonly outBytes: number
  readonly backBytes: number
  readonly readBytes: number
  readonly failures: number
}
