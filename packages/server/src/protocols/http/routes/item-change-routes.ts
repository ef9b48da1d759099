import { isUtf8 } from 'node:buffer'
import { encodeText, invalid, isObject, readKeyNotation } from '@cassiopeia/protocol'
import {
  type ItemCommand,
  type ItemReply,
  loadItemCommands,
  type RespGateway,
} from '@cassiopeia/redis'
import { BODY_BYTES_MAX } from '../exchange/body-budget'
import { checkPresence, wantedPresence } from '../exchange/conditions'
import { parseObject } from '../exchange/json-body'
import { jsonForm } from '../exchange/json-forms'
import { HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, TIMEOUT } from '../exchange/services'

const { ITEM_COMMAND_NAMES, ItemCommands } = loadItemCommands()

/** Limits on commands per request and words per command. Bulk loads are faster over RESP. */
const COMMANDS_MAX = 16
const WORDS_MAX = 1_024
const EXAMPLE = '{"commands":[{"run":["HSET","name","Ann"]}]}'

interface Step extends ItemCommand {
  /** The reply that the command must have, as JSON text; undefined for any. */
  readonly expected: string | undefined
}

/** `POST /v1/items/{key}`: changes a collection by Redis commands. */
export function itemChangeRoutes(services: HttpServices, redis: RespGateway): readonly Route[] {
  const change = route({
    method: 'POST',
    path: '/v1/items/{key...}',
    summary: 'Runs Redis commands on the items of a collection, atomically',
    parameters: { keyspace: KEYSPACE, timeout: TIMEOUT },
    use: 'read',
    body: { 'application/json': COMMANDS },
    needsBody: true,
    answers: {
      200: { doc: 'The reply of each command.', content: { 'application/json': REPLIES } },
      400: { doc: 'A command has failed, for example on another type. Nothing was changed.' },
      409: { doc: 'A reply is not the expected one. Nothing was changed.' },
      412: { doc: 'If-Match: * or If-None-Match: * is not met. Nothing was changed.' },
    },
    async run(exchange, { timeout }) {
      const key = keyIn(exchange)
      const wanted = wantedPresence(exchange.request.headers)
      const { body, deadlineMs } = await services.receive(exchange, BODY_BYTES_MAX, timeout)
      const steps = parseSteps(body)
      const commands = new ItemCommands(redis, key)
      exchange.guard('read', () => {
        const { login, keyspace, what } = exchange
        const reads = wanted !== undefined || steps.some(({ expected }) => expected !== undefined)
        if (reads) login.checkKey('read', what, key)
        commands.check(steps, login, keyspace)
      })
      const accept = (reply: ItemReply, index: number): unknown => {
        if (Buffer.isBuffer(reply)) exchange.checkMemory(reply.length * steps.length)
        const { name, expected } = steps[index]!
        const notation = itemNotation(reply)
        if (expected === undefined || expected === JSON.stringify(notation)) return notation
        const message = `${name} has not given the expected reply; nothing was changed`
        throw new HttpProblem(409, message, {}, { command: index })
      }
      const { level } = exchange.keyspace
      const check =
        wanted === undefined ? undefined : (isThere: boolean) => checkPresence(wanted, isThere)
      const replies = await commands.transact(steps, accept, { level, deadlineMs }, check)
      exchange.sendJson(200, { replies })
    },
  })
  return [change]
}

/** Converts a reply to a string if it is valid UTF-8, as `GET /v1/items` does with items. */
export function decodedReply(reply: ItemReply): ItemReply {
  return Buffer.isBuffer(reply) && isUtf8(reply) ? reply.toString('utf8') : reply
}

function itemNotation(reply: ItemReply): unknown {
  return jsonForm().ofDecoded(decodedReply(reply))
}

/** @throws CassioError CASSIO_INVALID. */
function parseSteps(body: Buffer): readonly Step[] {
  const { commands, ...others } = parseObject(body, EXAMPLE)
  checkNoOthers(others)
  if (!Array.isArray(commands) || commands.length === 0 || commands.length > COMMANDS_MAX) {
    throw invalid(`the body must have 1 to ${COMMANDS_MAX} commands, such as ${EXAMPLE}`)
  }
  return commands.map((command: unknown) => {
    const { run, expect, ...unknown } = isObject(command) ? command : ({} as Record<string, never>)
    checkNoOthers(unknown)
    if (!Array.isArray(run) || typeof run[0] !== 'string' || run.length > WORDS_MAX) {
      throw invalid(`"run" is a command's name and under ${WORDS_MAX} arguments, as in ${EXAMPLE}`)
    }
    const isFlat = !isObject(expect) || Object.values(expect).every((v) => typeof v === 'string')
    if (Array.isArray(expect) || !isFlat) throw invalid('"expect" must be one value')
    const expected = expect === undefined ? undefined : JSON.stringify(expect)
    return { name: run[0].toUpperCase(), args: run.slice(1).map(parseArgument), expected }
  })
}

function parseArgument(given: unknown): Buffer {
  try {
    const word = typeof given === 'number' ? String(given) : readKeyNotation(given)
    return typeof word === 'string' ? encodeText(word, 'value') : word
  } catch {
    throw invalid('an argument must be valid text, a number, or {"$bytes": BASE64}')
  }
}

function checkNoOthers(fields: object): void {
  const [name] = Object.keys(fields)
  if (name !== undefined) throw invalid(`unknown field ${JSON.stringify(name.slice(0, 40))}`)
}

const COMMANDS = Object.freeze({
  type: 'object',
  required: ['commands'],
  properties: {
    commands: {
      type: 'array',
      minItems: 1,
      maxItems: COMMANDS_MAX,
      items: {
        type: 'object',
        required: ['run'],
        properties: {
          run: {
            type: 'array',
            description: `One of ${ITEM_COMMAND_NAMES.join(', ')}, then its arguments without the key: text, numbers or {"$bytes": BASE64}.`,
          },
          expect: { description: 'The reply that the command must have.' },
        },
      },
    },
  },
})
const REPLIES = Object.freeze({
  type: 'object',
  required: ['replies'],
  properties: { replies: { type: 'array' } },
})
