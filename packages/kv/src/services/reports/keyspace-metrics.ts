import type { KeyspaceInfo } from '@cassiopeia/protocol'
import type { Sample } from './exposition'
import { counter, gauge, type Metric, type MetricSources } from './metric'

/** One sample per keyspace. Dropped keyspaces are omitted, because their names may be reused. */
function byKeyspace(
  read: (keyspace: KeyspaceInfo, sources: MetricSources) => number | null | undefined,
) {
  return (sources: MetricSources): readonly Sample[] =>
    (sources.status.keyspaces ?? []).flatMap((each) => {
      const value = each.isDropped ? undefined : read(each, sources)
      return typeof value === 'number' ? [{ labels: { keyspace: each.name }, value }] : []
    })
}

/** These metrics exist only while the cluster has keyspaces besides the default one. */
export const KEYSPACE_METRICS: readonly Metric[] = [
  counter(
    'cassiopeia_keyspace_requests',
    'Requests for keys that this node has coordinated. An estimate from one request in 128.',
    byKeyspace(({ id }, { requestsIn }) => requestsIn(id)),
  ),
  gauge(
    'cassiopeia_keyspace_bytes',
    'Size of one copy of all its keys and values; only for keyspaces with a quota.',
    byKeyspace(({ bytes }) => bytes),
  ),
  gauge(
    'cassiopeia_keyspace_quota_bytes',
    'Its quota. Sets are refused above this size.',
    byKeyspace(({ quotaBytes }) => quotaBytes),
  ),
]
