import { CONSISTENCY_LEVELS, invalid } from '@cassiopeia/protocol'
import type { Exchange } from '../exchange/exchange'
import { type Fields, parseObject } from '../exchange/json-body'
import { decodePercent } from '../exchange/parameters'
import { type Route, route } from '../exchange/route'
import { type HttpServices, TIMEOUT } from '../exchange/services'

const BODY_BYTES_MAX = 16 * 1024
const JSON_TYPE = 'application/json'
const TEXT = { type: 'string' } as const
const COUNT = { type: 'integer' } as const
const FLAG = { type: 'boolean' } as const

const SETTINGS = {
  replicationFactor: { ...COUNT, description: 'The replicas of each key.' },
  factors: {
    type: ['object', 'null'],
    additionalProperties: COUNT,
    description: 'The replicas by datacenter. 0 removes one.',
  },
  home: { type: ['array', 'null'], items: TEXT, description: 'The datacenters that decide.' },
  level: { enum: [...CONSISTENCY_LEVELS, null], description: 'For requests that name none.' },
  ttlMs: { type: ['integer', 'null'], description: 'For sets that name no time to live.' },
  quotaBytes: { type: ['integer', 'null'], description: 'Sets are refused above this size.' },
} as const
const NEW_SETTINGS = { name: TEXT, ...SETTINGS, hashTags: FLAG } as const

const KEYSPACE = {
  type: 'object',
  required: ['name', 'id', 'number', 'replicationFactor', 'isDropped'],
  properties: {
    ...NEW_SETTINGS,
    id: COUNT,
    number: COUNT,
    isDropped: FLAG,
    lostFactors: {
      type: 'object',
      additionalProperties: COUNT,
      description: 'The factors that it had in lost datacenters, and gets back with their nodes.',
    },
    movingPartitions: COUNT,
    bytes: { ...COUNT, description: 'One copy of all live keys and values. An estimate.' },
  },
} as const

const LIST = {
  type: 'object',
  required: ['epoch', 'keyspaces'],
  properties: { epoch: COUNT, keyspaces: { type: 'array', items: KEYSPACE } },
} as const

const CHANGE = {
  type: 'object',
  required: ['epoch', 'keyspace', 'pending'],
  properties: {
    epoch: COUNT,
    keyspace: { ...KEYSPACE, type: ['object', 'null'], description: 'null after a purge.' },
    pending: { type: 'array', items: TEXT, description: 'The members that will follow later.' },
  },
} as const
const CHANGED = { doc: 'The live members have the change.', content: { [JSON_TYPE]: CHANGE } }
const REFUSED = { doc: 'The change is impossible now. The problem says why.' }

export function keyspaceRoutes(services: HttpServices): readonly Route[] {
  const parameters = { timeout: TIMEOUT } as const
  const answers = { 200: CHANGED, 409: REFUSED }
  const send = async (exchange: Exchange, params: Fields, timeout?: number, status = 200) => {
    const deadlineMs = services.deadlineMs(timeout)
    const answer = await services.node.call('keyspaces', params, deadlineMs, exchange.login)
    exchange.sendJson(status, answer)
  }
  const fieldsIn = async (exchange: Exchange, example: string, known: object): Promise<Fields> => {
    const { body } = await services.receive(exchange, BODY_BYTES_MAX, undefined)
    const fields = parseObject(body, example)
    if (Object.keys(fields).every((name) => Object.hasOwn(known, name))) return fields
    throw invalid(`the body may have only ${Object.keys(known).join(', ')}`)
  }

  return [
    route({
      method: 'GET',
      path: '/v1/keyspaces',
      summary: 'Lists the keyspaces, also dropped ones',
      parameters: { ...parameters, sizes: { type: 'flag', doc: 'Measures them on all nodes.' } },
      answers: { 200: { doc: 'Sorted by number.', content: { [JSON_TYPE]: LIST } } },
      run: (exchange, { sizes, timeout }) => send(exchange, { action: 'list', sizes }, timeout),
    }),
    route({
      method: 'POST',
      path: '/v1/keyspaces',
      summary: 'Creates a keyspace',
      parameters,
      needsBody: true,
      body: { [JSON_TYPE]: { type: 'object', required: ['name'], properties: NEW_SETTINGS } },
      answers: { 201: CHANGED, 409: REFUSED },
      async run(exchange, { timeout }) {
        const fields = await fieldsIn(exchange, '{"name": "sessions"}', NEW_SETTINGS)
        await send(exchange, { ...withoutNullReplicas(fields), action: 'create' }, timeout, 201)
      },
    }),
    route({
      method: 'PATCH',
      path: '/v1/keyspaces/{name}',
      summary: 'Changes the settings that the body names; null removes one',
      parameters,
      needsBody: true,
      body: { [JSON_TYPE]: { type: 'object', properties: SETTINGS } },
      answers,
      async run(exchange, { timeout }) {
        const fields = withoutNullReplicas(await fieldsIn(exchange, '{"ttlMs": 60000}', SETTINGS))
        await send(exchange, { ...fields, action: 'change', name: nameIn(exchange) }, timeout)
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/keyspaces/{name}',
      summary: 'Drops a keyspace, which keeps its data',
      parameters: { ...parameters, purge: { type: 'flag', doc: 'Deletes the data for good.' } },
      answers,
      run: (exchange, { purge, timeout }) =>
        send(exchange, { action: 'drop', name: nameIn(exchange), purge }, timeout),
    }),
    route({
      method: 'POST',
      path: '/v1/keyspaces/{name}/undrop',
      summary: 'Restores a dropped keyspace',
      parameters: { ...parameters, as: { type: 'text', doc: 'Another name for it.' } },
      answers,
      run: (exchange, { as, timeout }) =>
        send(exchange, { action: 'undrop', name: nameIn(exchange), as }, timeout),
    }),
    route({
      method: 'POST',
      path: '/v1/keyspaces/{name}/purge',
      summary: 'Deletes the data of a dropped keyspace for good',
      parameters,
      answers,
      run: (exchange, { timeout }) =>
        send(exchange, { action: 'purge', name: nameIn(exchange) }, timeout),
    }),
  ]
}

function nameIn({ pathVariables }: Exchange): string {
  return decodePercent(pathVariables.name ?? '').toString('utf8')
}

/** Drops `factors` and `home` if null, so a client can send back the settings that it read. */
function withoutNullReplicas({ factors, home, ...rest }: Fields): Fields {
  return { ...rest, factors: factors ?? undefined, home: home ?? undefined }
}
