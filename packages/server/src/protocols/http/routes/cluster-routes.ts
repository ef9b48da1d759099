import { usedBlocks } from '@cassiopeia/kv'
import {
  keyVector,
  nodeVectors,
  partitionOfKey,
  partitionVector,
  positionHash,
} from '@cassiopeia/placement'
import {
  type Explanation,
  invalid,
  machineAddress,
  machinesOf,
  type NodeStatus,
  parseSelector,
  type RepairParams,
  type RepairProgress,
  withSelected,
} from '@cassiopeia/protocol'
import type { Exchange } from '../exchange/exchange'
import { parseObject } from '../exchange/json-body'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, TIMEOUT } from '../exchange/services'

const JSON_TYPE = 'application/json'
const BODY_BYTES_MAX = 1_024

/** Routes about the state of the cluster, and about the placement of keys. */
export function clusterRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const parameters = { keyspace: KEYSPACE, timeout: TIMEOUT } as const
  const status = async (exchange: Exchange) =>
    (await node.call(
      'status',
      undefined,
      services.deadlineMs(undefined),
      exchange.login,
    )) as NodeStatus
  const repair = async ({ login, session }: Exchange, params: RepairParams) => {
    const deadlineMs = services.deadlineMs(undefined)
    const own = (await node.call('repair', params, deadlineMs, login)) as RepairProgress
    // At its own port a lane acts alone, so that a script may still call every member.
    return session.connection.isPassed && node.machine ? node.machine.repair(params, own) : own
  }

  return [
    route({
      method: 'GET',
      path: '/v1/status',
      summary: 'Returns the state of this node, and of the others as it sees them',
      parameters: {},
      answers: {
        200: { doc: 'The same as `cassio status --json`.', content: { [JSON_TYPE]: STATUS } },
      },
      async run(exchange) {
        exchange.sendJson(200, await status(exchange))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/members',
      summary: 'Returns the members of the cluster, and the progress of a rebalance',
      parameters: {
        select: {
          type: 'text',
          doc: 'Only members with these labels, rack, datacenter, state or role, as in `disk=ssd,state!=alive`.',
        },
      },
      answers: { 200: { doc: 'The members.', content: { [JSON_TYPE]: MEMBERS } } },
      async run(exchange, { select }) {
        const found = withSelected(await status(exchange), parseSelector(select))
        const { clusterId, epoch, replicationFactor, scheme, members, machines, move } = found
        const replicas = { replicationFactor, ...(scheme && { scheme }) }
        exchange.sendJson(200, {
          clusterId,
          epoch,
          ...replicas,
          members,
          machines,
          move: move ?? null,
          removeDeadAfterMs: found.removeDeadAfterMs,
          automaticChanges: found.automaticChanges,
        })
      },
    }),
    route({
      method: 'PATCH',
      path: '/v1/members',
      summary: 'Sets the time after which dead nodes are removed; null for never',
      parameters: { timeout: TIMEOUT },
      needsBody: true,
      body: { [JSON_TYPE]: REMOVAL },
      answers: {
        200: { doc: 'The voters have the setting.', content: { [JSON_TYPE]: { type: 'object' } } },
      },
      async run(exchange, { timeout }) {
        const { body } = await services.receive(exchange, BODY_BYTES_MAX, undefined)
        const wish = parseObject(body, '{"removeDeadAfterMs": 1800000}')
        if (Object.keys(wish).join() !== 'removeDeadAfterMs') {
          throw invalid('the body must have only removeDeadAfterMs')
        }
        const [params, deadlineMs] = [{ action: 'change', wish }, services.deadlineMs(timeout)]
        exchange.sendJson(200, await node.call('members', params, deadlineMs, exchange.login))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/where/{key...}',
      summary: 'Returns the nodes that hold a key',
      parameters: { keyspace: KEYSPACE },
      answers: {
        200: { doc: "The key's partition and replicas.", content: { [JSON_TYPE]: WHERE } },
      },
      run(exchange) {
        const key = keyIn(exchange)
        const view = node.view
        const { partitionBits } = view.table
        const partition = partitionOfKey(key, partitionBits)
        const { map } = view
        // A removed node is still listed until the partition's row changes, but has no rack.
        const replicas = view.rowOf(partition).holders.map((seat) => ({
          id: map.seats[seat],
          address: view.addressOf(seat),
          machine: view.memberAt(seat)?.machine,
          rack: view.memberAt(seat)?.rack,
          datacenter: view.datacenterOf(seat),
          isLive: view.isLive(seat),
        }))
        exchange.sendJson(200, {
          partition,
          epoch: map.epoch,
          vector: Array.from(keyVector(positionHash(key))),
          partitionVector: Array.from(
            partitionVector(partition % 2 ** partitionBits, partitionBits),
          ),
          replicas,
        })
      },
    }),
    route({
      method: 'GET',
      path: '/v1/placement',
      summary: 'Returns the vectors of the members, which determine the placement of partitions',
      parameters: {},
      answers: {
        200: { doc: 'The members and their vectors.', content: { [JSON_TYPE]: PLACEMENT } },
      },
      run(exchange) {
        const { map, table } = node.view
        // Partitions are placed on machines. Lanes have no vectors of their own.
        const members = Array.from(machinesOf(map.members), ([id, [first]]) => {
          const { rack, weight } = first!
          const vectors = nodeVectors(id, weight).map((vector) => Array.from(vector))
          return { id, address: machineAddress(first!), rack, weight, vectors }
        })
        exchange.sendJson(200, {
          epoch: map.epoch,
          partitions: 2 ** table.partitionBits,
          replicationFactor: map.replicationFactor,
          members,
        })
      },
    }),
    route({
      method: 'GET',
      path: '/v1/repair',
      summary: "Returns the progress of this node's latest repair",
      parameters: {},
      answers: {
        200: { doc: "This node's part of `cassio repair`.", content: { [JSON_TYPE]: REPAIR } },
      },
      async run(exchange) {
        exchange.sendJson(200, await repair(exchange, { action: 'progress' }))
      },
    }),
    route({
      method: 'POST',
      path: '/v1/repair',
      summary: 'Starts a repair of the partitions that this node leads. Send it to every member',
      parameters: {
        full: {
          type: 'flag',
          doc: 'Also reads the data on which the replicas have agreed before.',
        },
      },
      answers: {
        202: { doc: 'The repair has begun.', content: { [JSON_TYPE]: REPAIR } },
        409: { doc: 'Another repair is running on this node.' },
      },
      async run(exchange, { full = false }) {
        const earlier = await repair(exchange, { action: 'progress' })
        const begun = earlier.running
          ? undefined
          : await repair(exchange, {
              action: 'start',
              full,
              keyspaces: usedBlocks(services.node.view.map),
            })
        if (begun?.full !== full) {
          const message =
            'another repair is running; wait for it, or stop it with DELETE /v1/repair'
          throw new HttpProblem(409, message, {}, { code: 'CASSIO_REFUSED' })
        }
        exchange.sendJson(202, begun)
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/repair',
      summary: "Stops this node's repair",
      parameters: {},
      answers: { 200: { doc: 'How far it came.', content: { [JSON_TYPE]: REPAIR } } },
      async run(exchange) {
        exchange.sendJson(200, await repair(exchange, { action: 'stop' }))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/explain/{key...}',
      summary: "Returns each replica's version of a key, and explains which one is valid",
      parameters,
      answers: {
        200: { doc: 'The same as `cassio explain --json`.', content: { [JSON_TYPE]: EXPLANATION } },
      },
      async run(exchange, { timeout }) {
        const params = { key: keyIn(exchange) }
        const found = await node.call(
          'explain',
          params,
          services.deadlineMs(timeout),
          exchange.login,
        )
        exchange.sendJson(200, found as Explanation)
      },
    }),
  ]
}

const TEXT = { type: 'string' } as const
const COUNT = { type: 'integer' } as const
const MEMBER = {
  type: 'object',
  required: ['id', 'address', 'rack', 'datacenter', 'state', 'partitions', 'load'],
  properties: {
    id: TEXT,
    address: TEXT,
    rack: TEXT,
    datacenter: TEXT,
    version: TEXT,
    commit: TEXT,
    labels: { type: 'object', additionalProperties: TEXT },
    state: { enum: ['alive', 'suspected', 'unknown'] },
    partitions: COUNT,
    load: { type: ['object', 'null'] },
    machine: TEXT,
    lane: COUNT,
    cores: COUNT,
  },
} as const
const DATACENTER = {
  type: 'object',
  required: ['datacenter', 'factor', 'isHome'],
  properties: { datacenter: TEXT, factor: COUNT, isHome: { type: 'boolean' } },
} as const
const MEMBERS = {
  type: 'object',
  required: ['clusterId', 'epoch', 'replicationFactor', 'members', 'move'],
  properties: {
    clusterId: TEXT,
    epoch: COUNT,
    replicationFactor: COUNT,
    scheme: { type: 'array', items: DATACENTER },
    members: { type: 'array', items: MEMBER },
    machines: { type: 'array', items: MEMBER },
    move: { type: ['object', 'null'] },
    removeDeadAfterMs: COUNT,
    automaticChanges: { type: 'array', items: { type: 'object', required: ['action', 'nodes'] } },
  },
} as const
const REMOVAL = {
  type: 'object',
  required: ['removeDeadAfterMs'],
  properties: { removeDeadAfterMs: { type: ['integer', 'null'] } },
} as const
const PROBLEM = {
  type: 'object',
  required: ['kind', 'node', 'sinceMs', 'message', 'advice'],
  properties: { kind: TEXT, node: TEXT, sinceMs: COUNT, message: TEXT, advice: TEXT },
} as const
const STATUS = {
  type: 'object',
  required: ['nodeId', 'address', 'version', 'clusterId', 'epoch', 'members', 'counters'],
  properties: {
    nodeId: TEXT,
    address: TEXT,
    version: TEXT,
    commit: TEXT,
    uptimeMs: COUNT,
    clusterId: TEXT,
    epoch: COUNT,
    members: { type: 'array', items: MEMBER },
    machines: { type: 'array', items: MEMBER },
    datacenters: { type: 'array', items: { type: 'object', required: ['name', 'factor'] } },
    keyspaces: { type: 'array', items: { type: 'object', required: ['name', 'id'] } },
    problems: { type: 'array', items: PROBLEM },
    counters: { type: 'object', additionalProperties: { type: 'number' } },
  },
} as const
const VECTOR = {
  type: 'array',
  items: { type: 'number' },
  minItems: 10,
  maxItems: 10,
} as const
const WHERE = {
  type: 'object',
  required: ['partition', 'epoch', 'vector', 'partitionVector', 'replicas'],
  properties: {
    partition: COUNT,
    epoch: COUNT,
    vector: VECTOR,
    partitionVector: VECTOR,
    replicas: {
      type: 'array',
      items: { type: 'object', required: ['id', 'address', 'isLive'] },
    },
  },
} as const
const PLACEMENT = {
  type: 'object',
  required: ['epoch', 'partitions', 'replicationFactor', 'members'],
  properties: {
    epoch: COUNT,
    partitions: COUNT,
    replicationFactor: COUNT,
    members: {
      type: 'array',
      items: {
        type: 'object',
        required: ['id', 'address', 'rack', 'weight', 'vectors'],
        properties: {
          id: TEXT,
          address: TEXT,
          rack: TEXT,
          weight: COUNT,
          vectors: { type: 'array', items: VECTOR },
        },
      },
    },
  },
} as const
const REPAIR = {
  type: 'object',
  required: ['running', 'total', 'done', 'verified', 'differed', 'cells', 'bytes', 'failures'],
  properties: {
    running: { type: 'boolean' },
    total: { ...COUNT, description: 'The number of partitions; 0 if there was no repair.' },
    done: COUNT,
    verified: {
      ...COUNT,
      description: 'The number of partitions that were equal on all replicas.',
    },
    differed: COUNT,
    cells: {
      ...COUNT,
      description: 'The number of cells that were copied between replicas; bytes is their size.',
    },
    bytes: COUNT,
    full: { type: 'boolean' },
    examined: { ...COUNT, description: 'The number of cells that the replicas have read.' },
    failures: { type: 'array', items: { type: 'object' } },
  },
} as const
const EXPLANATION = {
  type: 'object',
  required: ['partition', 'votes', 'outcome', 'winner', 'rule'],
  properties: {
    partition: COUNT,
    votes: { type: 'array', items: { type: 'object' } },
    outcome: { enum: ['value', 'tombstone', 'expired', 'none'] },
    winner: { type: ['string', 'null'] },
    rule: TEXT,
  },
} as const
