import { EXPOSITION_TYPE } from '@cassiopeia/kv'
import {
  DEFAULT_KEYSPACE,
  type HotKeysReport,
  keyNotation,
  keyspaceIdOfKey,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE } from '../exchange/services'

/** Routes about the load of the nodes, for people and for Prometheus. */
export function trafficRoutes(services: HttpServices): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/traffic',
      summary: 'Returns the numbers and the times of requests on each live member',
      parameters: {},
      answers: {
        200: {
          doc: 'Counts since the start of each member, and times of the last ten seconds. null if a member has not answered.',
          content: { 'application/json': TRAFFIC },
        },
      },
      async run(exchange) {
        const { node } = services
        const deadlineMs = services.deadlineMs(undefined)
        exchange.sendJson(200, await node.call('traffic', undefined, deadlineMs, exchange.login))
      },
    }),
    route({
      method: 'GET',
      path: '/v1/hot-keys',
      summary: 'Returns the keys with the most requests',
      parameters: {
        keyspace: {
          ...KEYSPACE,
          doc: 'Returns only keys of this keyspace. Default: those of all.',
        },
      },
      answers: {
        200: {
          doc: 'Estimated requests per second in the last minute, and the keys with at least a hundredth of them.',
          content: { 'application/json': HOT_KEYS },
        },
      },
      async run(exchange, parameters) {
        const deadlineMs = services.deadlineMs(undefined)
        const found = await services.node.call('hot-keys', undefined, deadlineMs, exchange.login)
        const { requests, keys } = found as HotKeysReport
        const wanted = parameters.keyspace
        exchange.sendJson(200, {
          requests: Math.round(requests),
          keys: keys
            .filter(
              ({ keyspace = DEFAULT_KEYSPACE }) => wanted === undefined || keyspace === wanted,
            )
            .map(({ keyspace, key, keyBytes, reads, writes }) => ({
              keyspace,
              key: keyNotation(key),
              keyBytes,
              reads: Math.round(reads),
              writes: Math.round(writes),
            })),
        })
      },
    }),
    route({
      method: 'GET',
      path: '/v1/slow-requests',
      summary: 'Returns the latest slow requests of all live members',
      parameters: {},
      answers: {
        200: { doc: 'The latest request first.', content: { 'application/json': SLOW_REQUESTS } },
      },
      async run(exchange) {
        const { slowRequests, keyspace, reports } = services.node
        const { limitMs } = slowRequests
        const { requests, missing } = await reports.slowRequestsOfAll()
        const names = new Map(keyspace.all().map(({ id, name }) => [id, name]))
        const keyFields = (key: Buffer | undefined) => {
          if (!Buffer.isBuffer(key) || !exchange.login.permissions.mayRead(key)) return undefined
          const name = names.get(keyspaceIdOfKey(key))
          return name && { keyspace: name, key: keyNotation(withoutKeyspace(key)) }
        }
        exchange.sendJson(200, {
          limitMs: Number.isFinite(limitMs) ? limitMs : null,
          missing,
          requests: requests.map(({ key, atMs, ...rest }) => {
            return { ...rest, atMs: Math.floor(atMs), ...keyFields(key) }
          }),
        })
      },
    }),
    route({
      method: 'GET',
      path: '/metrics',
      summary: "Returns this node's metrics for Prometheus",
      parameters: {},
      answers: { 200: { doc: 'The metrics. See docs/reference/metrics.md.' } },
      isHidden: true,
      async run(exchange) {
        const { machine, reports } = services.node
        // At its own port a lane reports alone, or scraping every member would multiply all sums.
        const isOfMachine = machine !== undefined && exchange.session.connection.isPassed
        const text = isOfMachine ? await machine.metrics() : reports.metrics()
        exchange.send(200, { 'Content-Type': EXPOSITION_TYPE }, text)
      },
    }),
  ]
}

const TEXT = { type: 'string' } as const
const COUNT = { type: ['integer', 'null'] } as const
const MS = { type: ['number', 'null'] } as const
const TIMES = {
  type: ['object', 'null'],
  required: ['p50', 'p99'],
  properties: { p50: MS, p99: MS },
} as const
const FIGURES = {
  uptimeMs: COUNT,
  requests: COUNT,
  reads: COUNT,
  writes: COUNT,
  failures: COUNT,
  readMs: TIMES,
  writeMs: TIMES,
  keys: COUNT,
  dataBytes: COUNT,
  memoryBytes: COUNT,
  residentBytes: COUNT,
} as const
const HOT_KEYS = {
  type: 'object',
  required: ['requests', 'keys'],
  properties: {
    requests: { type: 'integer' },
    keys: {
      type: 'array',
      items: {
        type: 'object',
        required: ['key', 'keyBytes', 'reads', 'writes'],
        properties: {
          keyspace: { ...TEXT, description: 'Absent for the keyspace named default.' },
          key: {
            description: 'Text, or {"$bytes": BASE64}; only the first 256 bytes of a longer key.',
          },
          keyBytes: { type: 'integer' },
          reads: { type: 'integer' },
          writes: { type: 'integer' },
        },
      },
    },
  },
} as const
const SLOW_REQUESTS = {
  type: 'object',
  required: ['limitMs', 'missing', 'requests'],
  properties: {
    limitMs: { ...MS, description: "This node's option slowRequestMs; null if it logs nothing." },
    missing: { type: 'array', items: TEXT, description: 'The members that have not answered.' },
    requests: {
      type: 'array',
      items: {
        type: 'object',
        required: ['node', 'id', 'atMs', 'tookMs', 'verb', 'level', 'outcome'],
        properties: {
          node: { ...TEXT, description: 'The address of the member that served the request.' },
          id: { type: 'integer' },
          atMs: { type: 'integer' },
          tookMs: { type: 'number' },
          verb: TEXT,
          level: TEXT,
          outcome: TEXT,
          keyspace: TEXT,
          key: {
            description:
              'Text, or {"$bytes": BASE64}; only the beginning of a long key. Absent unless the request had one key, which the caller may read.',
          },
        },
      },
    },
  },
} as const
const TRAFFIC = {
  type: 'object',
  required: ['atMs', 'members'],
  properties: {
    atMs: { type: 'integer' },
    members: {
      type: 'array',
      items: {
        type: 'object',
        required: ['id', 'address', ...Object.keys(FIGURES)],
        properties: { id: TEXT, address: TEXT, ...FIGURES },
      },
    },
  },
} as const
