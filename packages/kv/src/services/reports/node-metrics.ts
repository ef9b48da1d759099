import { LIMIT_NAMES } from '@cassiopeia/protocol'
import type { LimitName, QuotaUsage } from '../../cluster/access/user-quotas'
import type { Sample } from './exposition'
import { by, counter, gauge, type Metric, type MetricSources } from './metric'

const LIMIT_LABELS = { connections: 'connections', requestsPerSecond: 'requests_per_second' }

function byLimit(
  { quotas = [] }: MetricSources,
  read: (usage: QuotaUsage, name: LimitName) => number,
): readonly Sample[] {
  return quotas.flatMap((usage) =>
    LIMIT_NAMES.filter((name) => name in usage.limits).map((name) => {
      return { labels: { user: usage.user, limit: LIMIT_LABELS[name] }, value: read(usage, name) }
    }),
  )
}

/** Metrics of a node's requests, its clients and its process. */
export const NODE_METRICS: readonly Metric[] = [
  gauge('cassiopeia_node_info', 'Always 1; the labels say which node this is.', ({ status }) => {
    const { nodeId, address, version, clusterId } = status
    const labels = { node: nodeId, address, version, cluster: clusterId }
    return [{ labels, value: 1 }]
  }),
  gauge(
    'cassiopeia_start_time_seconds',
    'When the node was started, in seconds since 1970.',
    ({ startedWallMs }) => startedWallMs / 1000,
  ),
  {
    name: 'cassiopeia_request_duration_seconds',
    type: 'histogram',
    help: 'Requests that this node has coordinated, and how long they took.',
    read: ({ requests }) =>
      requests.map(({ verb, level, outcome, counts, sumMs }) => {
        return { labels: { verb, level, outcome }, counts, sumMs }
      }),
  },
  gauge(
    'cassiopeia_requests_in_flight',
    'Reads and writes that this node is coordinating.',
    ({ status }) => status.operationsInFlight,
  ),
  counter(
    'cassiopeia_expired_requests',
    'Requests dropped because they arrived after their deadline.',
    ({ status }) => status.counters.expired,
  ),
  counter(
    'cassiopeia_trace_spans',
    "Spans of traces, by outcome: exported, or dropped for a limit or the collector's failure.",
    ({ status: { counters } }) =>
      by('outcome', { exported: counters.spansExported ?? 0, dropped: counters.spansDropped ?? 0 }),
  ),
  counter(
    'cassiopeia_cql_requests',
    'Requests of CQL drivers, by kind. Many of the kind prepare show that statements are evicted.',
    ({ status: { counters } }) =>
      by('kind', {
        query: counters.cqlQueries ?? 0,
        prepare: counters.cqlPrepares ?? 0,
        execute: counters.cqlExecutes ?? 0,
        batch: counters.cqlBatches ?? 0,
      }),
  ),
  gauge(
    'cassiopeia_client_connections',
    'Connected clients, over all protocols.',
    ({ status }) => status.clients,
  ),
  counter(
    'cassiopeia_client_connections_accepted',
    'Connections that clients have made.',
    ({ status }) => status.counters.connections,
  ),
  gauge(
    'cassiopeia_user_connections',
    'Connections of each user that has limits.',
    ({ quotas = [] }) =>
      quotas.map(({ user, connections }) => ({ labels: { user }, value: connections })),
  ),
  gauge('cassiopeia_user_limit', 'The limits of users on each node.', (sources) =>
    byLimit(sources, ({ limits }, name) => limits[name]!),
  ),
  counter(
    'cassiopeia_user_limit_refusals',
    'Connections and requests that were refused for a limit of their user.',
    (sources) => byLimit(sources, ({ refusals }, name) => refusals[name]),
  ),
  gauge(
    'cassiopeia_tls_required',
    '1 if the node refuses plain connections, else 0.',
    ({ status }) => Number(status.tls?.mode === 'required'),
  ),
  gauge(
    'cassiopeia_tls_plain_connections',
    'Open connections without TLS to a node that has it, by kind.',
    ({ status }) => status.tls && by('kind', { ...status.tls.plain }),
  ),
  gauge(
    'cassiopeia_tls_certificate_expiry_time_seconds',
    "When the node's certificate or a CA of its chain expires, in seconds since 1970.",
    ({ status }) => status.tls && status.tls.expiresAtMs / 1000,
  ),
  gauge(
    'cassiopeia_tls_ca_expiry_time_seconds',
    'When the first of the CAs in --tls-ca expires, in seconds since 1970.',
    ({ status }) => status.tls?.caExpiresAtMs && status.tls.caExpiresAtMs / 1000,
  ),
  gauge(
    'cassiopeia_tls_reload_failed',
    '1 while the node keeps earlier TLS files, because the present ones cannot be used.',
    ({ status }) => status.tls && Number(status.tls.hasReloadFailed === true),
  ),
  {
    name: 'cassiopeia_event_loop_delay_seconds',
    type: 'histogram',
    help: 'How late timers are. A request may wait this long for other work. Up to 1 ms is normal.',
    read: ({ loopDelays }) => [loopDelays],
  },
  counter(
    'cassiopeia_event_loop_active_seconds',
    'Time in which the event loop was busy. At 1 per second the node is at its limit.',
    ({ usage }) => usage && usage.loopActiveMs() / 1000,
  ),
  counter(
    'cassiopeia_background_seconds',
    'Time in which each background job has worked; its rate is its share. Flushes and merges have their own threads. Waits for the disk count, and for repair also those for replicas.',
    ({ store, status: { counters } }) =>
      by('job', {
        flush: store.flushMs / 1000,
        merge: store.compactionMs / 1000,
        repair: (counters.repairMs ?? 0) / 1000,
        sweep: (counters.sweepMs ?? 0) / 1000,
      }),
  ),
  counter(
    'process_cpu_seconds',
    'Processor time of the process, over all threads.',
    ({ usage }) => {
      if (usage === undefined) return undefined
      const { user, system } = usage.processorMs()
      return (user + system) / 1000
    },
  ),
  gauge('process_resident_memory_bytes', 'Physical memory that the process uses.', ({ usage }) =>
    usage?.residentBytes(),
  ),
  gauge('cassiopeia_memory_bytes', 'Memory of the storage engine, by use.', ({ store }) =>
    by('use', store.memory),
  ),
  gauge(
    'cassiopeia_memory_limit_bytes',
    'Limit of that memory: --memory-bytes-max.',
    ({ memory }) => memory.limits.store,
  ),
  gauge(
    'cassiopeia_memory_total_bytes',
    'Memory for the whole node, by its source: option (--total-memory-bytes), container or machine.',
    ({ memory }) => by('source', { [memory.source]: memory.totalBytes }),
  ),
  gauge('cassiopeia_memory_share_bytes', 'The most that each budget takes of it.', ({ memory }) =>
    by('budget', memory.shares),
  ),
  gauge(
    'cassiopeia_memory_used_bytes',
    'What each budget holds now. For bucket, only reads count.',
    ({ memoryUse }) => by('budget', memoryUse),
  ),
]
