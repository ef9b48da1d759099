import type { Usage } from '@cassiopeia/env'
import { type ClientKeyspace, ownMachineAddress } from '@cassiopeia/kv'
import {
  KeySet,
  machineAddress,
  type NodeStatus,
  parseAddress,
  type ScanParams,
  unpackCells,
} from '@cassiopeia/protocol'
import { argument, many, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { Verbatim } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'

/** The Redis version that this server reports. Clients choose their commands by it. */
export const REDIS_VERSION = '7.0.0'

/** The number of keys in a keyspace is estimated from a scan of at most this many keys. */
const SAMPLE_KEYS = 1_000

type Fields = Readonly<Record<string, string | number>>

export const INFO_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'info',
    arity: -1,
    flags: ['loading', 'stale'],
    group: 'server',
    since: '1.0.0',
    arguments: [optional(many(argument('section')))],
    summary: 'Returns information about this node, in sections.',
    run: async (session, names) => {
      const { node } = session.gateway
      const all = sections(session, node.reports.status())
      if (!session.login.permissions.has('metrics')) {
        return new Verbatim(infoText(withoutMetrics(all), names))
      }
      if (!node.formedView?.map.keyspaces?.length) {
        return new Verbatim(infoText(all, names))
      }
      // Nodes report only the number of keys in all keyspaces together. Counting the keys of each
      // keyspace takes scans. INFO without arguments skips the scans, because client libraries send
      // it on each connection.
      const isAsked = names.some((name) => /^(keyspace|all|everything)$/i.test(name.toString()))
      const Keyspace = isAsked ? await keysByKeyspace(session) : {}
      return new Verbatim(infoText({ ...all, Keyspace }, names))
    },
  },
]

/** Keeps only what client libraries need. For users without the privilege 'metrics'. */
function withoutMetrics(all: Readonly<Record<string, Fields>>): Readonly<Record<string, Fields>> {
  return {
    Server: all.Server!,
    Clients: { maxclients: all.Clients!.maxclients! },
    Memory: { maxmemory: all.Memory!.maxmemory!, maxmemory_policy: all.Memory!.maxmemory_policy! },
    Persistence: all.Persistence!,
    Replication: all.Replication!,
    Cluster: all.Cluster!,
  }
}

/** @param names The requested sections; all if there are none. */
function infoText(all: Readonly<Record<string, Fields>>, names: readonly Buffer[]): string {
  const wanted = new KeySet(names.map((name) => name.toString('latin1').toLowerCase()))
  const isAll =
    wanted.size === 0 || ['all', 'default', 'everything'].some((each) => wanted.has(each))
  return Object.entries(all)
    .filter(([title]) => isAll || wanted.has(title.toLowerCase()))
    .map(([title, fields]) => {
      const lines = Object.entries(fields).map(([name, value]) => `${name}:${value}\r\n`)
      return `# ${title}\r\n${lines.join('')}`
    })
    .join('\r\n')
}

function sections(session: RespSession, status: NodeStatus): Readonly<Record<string, Fields>> {
  const { node } = session.gateway
  const { members, uptimeMs } = status
  const load = members.find((member) => member.id === status.nodeId)?.load
  const uptime = Math.floor(uptimeMs / 1000)
  const memory = load?.memoryBytes ?? 0
  const keys = estimateKeys(status)
  const { errors, waiters } = session.gateway
  const { usage } = node
  return {
    Server: {
      redis_version: REDIS_VERSION,
      redis_mode: 'standalone',
      ...(usage && { arch_bits: usage.archBits }),
      cassiopeia_version: status.version,
      run_id: runIdOf(status.nodeId),
      tcp_port: parseAddress(ownMachineAddress(node.settings)).port,
      server_time_usec: Math.floor(node.wallMs()) * 1000,
      uptime_in_seconds: uptime,
      uptime_in_days: Math.floor(uptime / 86_400),
    },
    Clients: {
      connected_clients: status.clients,
      maxclients: node.settings.connectionsMax,
      blocked_clients: waiters.clients,
    },
    Memory: {
      used_memory: memory,
      used_memory_human: `${(memory / 2 ** 20).toFixed(2)}M`,
      maxmemory: 0,
      maxmemory_policy: 'noeviction',
      number_of_cached_scripts: session.gateway.scripts.size,
    },
    // `loading` is always 0, because a node accepts requests only after it has read its log.
    Persistence: { loading: 0, aof_enabled: 1 },
    Stats: {
      total_connections_received: node.counters.connections,
      total_commands_processed: node.counters.requests,
      total_error_replies: errors.all,
    },
    Replication: replicationFields(status, node.settings.readOnly),
    CPU: usage === undefined ? {} : processorFields(usage),
    Errorstats: Object.fromEntries(
      [...errors.byWord].map(([word, count]) => [`errorstat_${word}`, `count=${count}`]),
    ),
    Cluster: { cluster_enabled: 0 },
    Cassiopeia: {
      node_id: status.nodeId,
      address: status.address,
      cluster_id: status.clusterId,
      epoch: status.epoch,
      replication_factor: status.replicationFactor,
      ...datacenterFields(status),
      members: members.length,
      members_alive: members.filter(({ state }) => state === 'alive').length,
      operations_in_flight: status.operationsInFlight,
      ...Object.fromEntries([...errors.byCode].map(([code, count]) => [`errors_${code}`, count])),
    },
    Keyspace: keys === 0 ? {} : { db0: keysField(keys) },
  }
}

/** A node's id in the form of Redis: 40 hexadecimal digits. */
export function runIdOf(nodeId: string): string {
  return nodeId.replaceAll('-', '').padEnd(40, '0')
}

/** One numbered field for each datacenter, as Redis has for its replicas. */
function datacenterFields({ datacenters = [] }: NodeStatus): Fields {
  return Object.fromEntries(
    datacenters.map(({ name, factor, isHome, isOwn, members, membersAlive }, at) => [
      `datacenter${at}`,
      `name=${name},replicas=${factor},home=${Number(isHome)},own=${Number(isOwn)},` +
        `members=${members},alive=${membersAlive}`,
    ]),
  )
}

/** Clients send writes to a "master". A read-only node poses as a replica of a writable node. */
export function replicationFields({ members, nodeId }: NodeStatus, isReadOnly: boolean): Fields {
  if (!isReadOnly) return { role: 'master', connected_slaves: 0 }
  const writer = members.find(({ id, state, readOnly }) => {
    return id !== nodeId && state === 'alive' && readOnly !== true
  })
  const master = writer && parseAddress(machineAddress(writer))
  return {
    role: 'slave',
    ...(master && { master_host: master.host, master_port: master.port }),
    // Always 'up': this node's answers do not depend on its link to the supposed master.
    master_link_status: 'up',
    slave_read_only: 1,
    connected_slaves: 0,
  }
}

/** The processor time in seconds, as in Redis. A node has no child processes. */
function processorFields(usage: Usage): Fields {
  const { user, system } = usage.processorMs()
  return {
    used_cpu_sys: (system / 1000).toFixed(6),
    used_cpu_user: (user / 1000).toFixed(6),
    used_cpu_sys_children: '0.000000',
    used_cpu_user_children: '0.000000',
  }
}

function keysField(keys: number): string {
  return `keys=${keys},expires=0,avg_ttl=0`
}

/** Estimates the keys of each keyspace. Omits keyspaces that are empty or do not answer. */
async function keysByKeyspace({ gateway }: RespSession): Promise<Fields> {
  const { node, deadlineMs } = gateway
  const { partitionCount } = node.view.table
  const estimate = async ({ id, number, prefix }: ClientKeyspace) => {
    const partition = number * partitionCount
    const params: ScanParams = {
      partition,
      level: 'LOCAL_ONE',
      limit: SAMPLE_KEYS,
      keysOnly: true,
      packed: true,
      ...(id !== 0 && { prefix }),
    }
    const { cells, next } = await node.scan(params, deadlineMs, node.access.own)
    // `share` is the scanned fraction of all partitions. The page's last partition counts half.
    const share = next === undefined ? 1 : (next.partition - partition + 0.5) / partitionCount
    const keys = Math.round(unpackCells(cells).length / share)
    return keys === 0 ? [] : [[`db${number}`, keysField(keys)]]
  }
  const found = node.keyspace.all().map((keyspace) => estimate(keyspace).catch(() => []))
  return Object.fromEntries((await Promise.all(found)).flat())
}

/** Estimates the number of keys from what the members last reported. DBSIZE counts them exactly. */
function estimateKeys({ members, replicationFactor, scheme }: NodeStatus): number {
  const replicas = scheme?.reduce((sum, { factor }) => sum + factor, 0) ?? replicationFactor
  const copies = members.reduce((sum, { load }) => sum + (load?.keys ?? 0), 0)
  const partitionsOf = (some: typeof members) =>
    some.reduce((sum, each) => sum + each.partitions, 0)
  const known = partitionsOf(members.filter(({ load }) => load !== null))
  const scale = known === 0 ? 1 : partitionsOf(members) / known
  return Math.round((copies * scale) / Math.min(replicas, Math.max(1, members.length)))
}
