import { BUCKET_METRICS } from './bucket-metrics'
import { CLUSTER_METRICS, LEASE_METRICS } from './cluster-metrics'
import { DATACENTER_METRICS } from './datacenter-metrics'
import { type WrittenMetric, writeExposition } from './exposition'
import { KEYSPACE_METRICS } from './keyspace-metrics'
import type { Metric, MetricSources } from './metric'
import { NODE_METRICS } from './node-metrics'
import { STORE_METRICS } from './store-metrics'

/** All metrics of a node. @see docs/reference/metrics.md */
export const METRICS: readonly Metric[] = [
  ...NODE_METRICS,
  ...CLUSTER_METRICS,
  ...STORE_METRICS,
  ...LEASE_METRICS,
  ...BUCKET_METRICS,
  ...DATACENTER_METRICS,
  ...KEYSPACE_METRICS,
]

/** Lanes share their disk. This metric has no label `lane`, so that sums count the disk once. */
const OF_MACHINE = 'cassiopeia_disk_free_bytes'

/** @param lane The value of the label `lane`; undefined unless the node is a lane. */
export function metricsText(sources: MetricSources, lane?: number): string {
  const written = METRICS.map(({ name, type, help, read }) => {
    const samples =
      lane === undefined || name === OF_MACHINE
        ? read(sources)
        : read(sources).map((each) => ({ ...each, labels: { ...each.labels, lane: String(lane) } }))
    return { name, type, help, samples } as WrittenMetric
  })
  return writeExposition(written)
}
