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

export function metricsText(sources: MetricSources): string {
  const written = METRICS.map(({ name, type, help, read }) => {
    return { name, type, help, samples: read(sources) } as WrittenMetric
  })
  return writeExposition(written)
}
