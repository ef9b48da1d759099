import { ValueKind } from '@cassiopeia/protocol'
import { checkPresence, wantedPresence } from '../exchange/conditions'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, TIMEOUT } from '../exchange/services'

const NUMBER = {
  type: 'integer',
  min: Number.MIN_SAFE_INTEGER,
  max: Number.MAX_SAFE_INTEGER,
} as const

/** `/v1/counters/{key}`: keys whose values are integers. */
export function counterRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const add = route({
    method: 'POST',
    path: '/v1/counters/{key...}',
    summary: 'Adds to an integer. A key without a value counts as 0',
    parameters: {
      keyspace: KEYSPACE,
      by: { ...NUMBER, doc: 'The number to add. Default 1.' },
      min: { ...NUMBER, doc: 'Adds only if the sum is not below this.' },
      max: { ...NUMBER, doc: 'Adds only if the sum is not above this.' },
      ttl: {
        type: 'duration',
        doc: 'Sets how long the number lives, such as 1m, unless it has an expiry time already. Later requests do not extend it.',
      },
      timeout: TIMEOUT,
    },
    answers: {
      200: {
        doc: 'The sum.',
        content: {
          'application/json': {
            type: 'object',
            required: ['value'],
            properties: { value: { type: 'integer' } },
          },
        },
      },
      409: { doc: 'The sum would not be between min and max. Nothing was changed.' },
      412: { doc: 'If-Match: * or If-None-Match: * is not met. Nothing was changed.' },
    },
    async run(exchange, { by = 1, min, max, ttl, timeout }) {
      const isThere = wantedPresence(exchange.request.headers)
      const command = {
        do: 'count',
        by: String(by),
        kind: ValueKind.messagePack,
        min: min?.toFixed(),
        max: max?.toFixed(),
        ttlMs: ttl,
        ...(isThere !== undefined && { when: { isThere } }),
      } as const
      const deadlineMs = services.deadlineMs(timeout)
      const { number, found } = await node.keyService.perform(
        keyIn(exchange),
        command,
        deadlineMs,
        undefined,
        exchange.session,
      )
      if (number === undefined) {
        checkPresence(isThere, found !== undefined)
        throw new HttpProblem(409, 'the sum would not be between min and max')
      }
      // The sum is written as text, because it may have more digits than a JavaScript number.
      exchange.send(200, { 'Content-Type': 'application/json' }, `{"value":${number}}\n`)
    },
  })
  return [add]
}
