import type { LeasesAnswer } from '@cassiopeia/protocol'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, TIMEOUT } from '../exchange/services'

/** `GET /v1/leases`: the same list as `cassio leases`. */
export function leaseRoutes(services: HttpServices): readonly Route[] {
  const list = route({
    method: 'GET',
    path: '/v1/leases',
    summary: 'Lists the leases whose names and keys the caller may write',
    parameters: {
      keyspace: KEYSPACE,
      prefix: { type: 'text', doc: 'Returns only leases whose names begin with this.' },
      after: { type: 'text', doc: 'Continues after this name.' },
      timeout: TIMEOUT,
    },
    answers: {
      200: { doc: 'Up to 1,000 leases, by name.', content: { 'application/json': LEASES } },
    },
    async run(exchange, { prefix = '', after, timeout }) {
      const { id } = exchange.keyspace
      const params = { prefix, ...(after && { after }), ...(id !== 0 && { keyspace: id }) }
      const read = () =>
        services.node.call('leases', params, services.deadlineMs(timeout), exchange.login)
      const { leases, isMore } = (await services.readPage(exchange, read)) as LeasesAnswer
      exchange.sendJson(200, {
        leases: leases.map((each) => ({ ...each, fence: String(BigInt(`0x${each.fence}`)) })),
        more: isMore,
      })
    },
  })
  return [list]
}

const LEASES = Object.freeze({
  type: 'object',
  required: ['leases', 'more'],
  properties: {
    leases: {
      type: 'array',
      items: {
        type: 'object',
        required: ['name', 'state', 'fence', 'ttlMs', 'user', 'keys'],
        properties: {
          name: { type: 'string' },
          state: { enum: ['held', 'ended'] },
          fence: { type: 'string', description: 'An integer, in decimal digits.' },
          ttlMs: { type: 'integer' },
          user: { type: 'string', description: 'The user that took the lease.' },
          keys: { type: 'integer' },
        },
      },
    },
    more: { type: 'boolean', description: 'Whether more may follow the last one.' },
  },
})
