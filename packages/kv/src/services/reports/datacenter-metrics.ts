import type { DatacenterStatus } from '@cassiopeia/protocol'
import type { Sample } from './exposition'
import { by, counter, gauge, type Metric, type MetricSources } from './metric'

/** Adds the label `datacenter` to the samples of each datacenter. */
function byDatacenter(read: (datacenter: DatacenterStatus) => readonly Sample[]) {
  return ({ status }: MetricSources): readonly Sample[] =>
    (status.datacenters ?? []).flatMap((each) =>
      read(each).map(({ labels, value }) => {
        return { labels: { datacenter: each.name, ...labels }, value }
      }),
    )
}

/** A cluster has these metrics once its replicas are set by datacenter. */
export const DATACENTER_METRICS: readonly Metric[] = [
  gauge(
    'cassiopeia_datacenter_replicas',
    'Replicas of the default keyspace there; labels mark the home, and the place of this node.',
    byDatacenter(({ factor, isHome, isOwn }) => [
      { labels: { home: String(isHome), own: String(isOwn) }, value: factor },
    ]),
  ),
  gauge(
    'cassiopeia_datacenter_members',
    'Its members, as this node sees them: alive or silent.',
    byDatacenter(({ members, membersAlive: alive }) =>
      by('state', { alive, silent: members - alive }),
    ),
  ),
  gauge(
    'cassiopeia_datacenter_partitions',
    'Partitions for which it counts, by its own live replicas: whole, degraded and unavailable.',
    byDatacenter(({ partitions }) => by('state', { ...partitions })),
  ),
  gauge(
    'cassiopeia_datacenter_latency_seconds',
    'Median response time of its live members; absent while none has been measured.',
    byDatacenter(({ latencyMs }) => (latencyMs === null ? [] : [{ value: latencyMs / 1000 }])),
  ),
  gauge(
    'cassiopeia_datacenter_hints_bytes',
    'Hints that this node stores for it and for its members.',
    byDatacenter(({ hintBytes }) => [{ value: hintBytes }]),
  ),
  counter(
    'cassiopeia_datacenter_traffic_bytes',
    'Bytes that this node has exchanged with another datacenter, without TLS and TCP.',
    byDatacenter(({ isOwn, sentBytes: sent, receivedBytes: received }) =>
      isOwn ? [] : by('direction', { sent, received }),
    ),
  ),
  gauge(
    'cassiopeia_requests_stalled',
    'Requests whose replicas in another datacenter are late.',
    ({ status, stalledRequests }) => status.datacenters && stalledRequests,
  ),
  counter(
    'cassiopeia_requests_forwarded',
    'Atomic operations and transactions that this node has sent to the home.',
    ({ status }) => status.datacenters && status.counters.forwardedHome,
  ),
]
