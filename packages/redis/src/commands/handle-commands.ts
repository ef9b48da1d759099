/**
 * Serves the SDK's collection handles (its objects for hashes, lists and so on), by running the
 * corresponding Redis commands.
 *
 * A change runs as an atomic operation on its key, under an id that the client chose, so a retry
 * gets the first result. Unlike a command of a Redis client, such a change is never turned into a
 * transaction when its key is contended, because a transaction does not record that id.
 */

import {
  type CollectionChanger,
  type FoundValue,
  type KeyOperation,
  parseKey,
} from '@cassiopeia/kv'
import {
  CassioError,
  COLLECTION_CHANGES,
  COLLECTION_READS,
  COMMAND_ITEMS_MAX,
  type CollectionCommand,
  type CollectionReadAnswer,
  type CollectionReadParams,
  ConsistencyLevel,
  type SerialAnswer,
} from '@cassiopeia/protocol'
import { encodeReply, ReplyError } from '../protocol/reply'
import type { RespGateway } from '../resp-gateway'
import { COMMANDS } from './.'

/** The maximum size of a read's reply, which is encoded without yielding and sent in one frame. */
const READ_BYTES_MAX = 4 * 1024 * 1024
/** Twice the limit on items, because an item of a hash or a sorted set takes two arguments. */
const ARGUMENTS_MAX = 2 * COMMAND_ITEMS_MAX

/** Serves a client's call 'collection-read'. @throws CassioError. */
export async function readCollection(
  gateway: RespGateway,
  params: unknown,
  deadlineMs: number,
): Promise<CollectionReadAnswer> {
  const key = parseKey(params)
  const given = params as CollectionReadParams
  if (!Object.hasOwn(ConsistencyLevel, String(given.level))) {
    throw new CassioError('CASSIO_INVALID', 'the request names no level')
  }
  try {
    const operation = planOf(gateway, key, given, COLLECTION_READS).operation
    const use = (found: FoundValue | undefined) => ({
      reply: encodeReply(operation(found).reply, 2, READ_BYTES_MAX),
    })
    const level = ConsistencyLevel[given.level]
    const bytesOf = ({ reply }: CollectionReadAnswer) => reply.length
    return await gateway.keyService.readInPlace(key, level, use, bytesOf, deadlineMs)
  } catch (error) {
    throw asCassioError(error)
  }
}

/** Changes a collection, for a client's call 'serial' (atomic operation). @throws CassioError. */
export async function changeCollection(
  gateway: RespGateway,
  ...[key, command, epoch, run]: Parameters<CollectionChanger>
): Promise<SerialAnswer> {
  const { keyService } = gateway
  try {
    const { operation, mayBeIdle } = planOf(gateway, key, command, COLLECTION_CHANGES)
    const answering: KeyOperation<SerialAnswer> = (found) => {
      const effect = operation(found)
      const applied = effect.next !== undefined
      return { ...effect, reply: { applied, reply: encodeReply(effect.reply, 2) } }
    }
    const answer = await run(keyService.changeOf(key, answering, epoch), mayBeIdle)
    keyService.onChanged(key)
    return answer
  } catch (error) {
    throw asCassioError(error)
  }
}

/** @throws CassioError CASSIO_INVALID; ReplyError for wrong arguments. */
function planOf(
  gateway: RespGateway,
  key: Buffer,
  { name, args }: CollectionCommand,
  allowed: readonly string[],
) {
  if (!allowed.includes(name)) {
    throw new CassioError('CASSIO_INVALID', 'the request names no known command on a collection')
  }
  const { arity, plan, update } = COMMANDS.get(name)!.spec
  const isList = Array.isArray(args) && args.length <= ARGUMENTS_MAX && args.every(Buffer.isBuffer)
  // The arity counts the name and the key.
  if (!isList || (arity < 0 ? args.length + 2 < -arity : args.length + 2 !== arity)) {
    throw new CassioError('CASSIO_INVALID', `the arguments of ${name} are malformed`)
  }
  return { operation: plan!(args, gateway.planContext, key), mayBeIdle: update?.mayBeIdle === true }
}

function asCassioError(error: unknown): unknown {
  if (!(error instanceof ReplyError)) return error
  const { code, message } = error
  const text = message.startsWith('WRONGTYPE')
    ? 'the key has a value of another type'
    : message.replace(/^ERR (CASSIO_\w+ )?/, '')
  return new CassioError(code, text)
}
