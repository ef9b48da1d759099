import type { ClientKeyspace } from '@cassiopeia/kv'
import { KEYSPACES_MAX, parseInteger, refusal, shown } from '@cassiopeia/protocol'
import { argument } from '../../arguments/command-arguments'
import { Command, type CommandSpec } from '../../command'
import { OK, ReplyError } from '../../protocol/reply'
import type { RespGateway } from '../../resp-gateway'

/** Databases are numbered by integers of 32 bits. */
const INT_MAX = 2n ** 31n - 1n
export const OUT_OF_RANGE = 'DB index is out of range'

export const SELECT_COMMAND: CommandSpec = {
  name: 'select',
  arity: 2,
  flags: ['loading', 'stale', 'fast'],
  // Waits for earlier requests to end, so that they keep their keyspace and consistency level.
  alone: true,
  group: 'connection',
  since: '1.0.0',
  arguments: [argument('index', 'integer')],
  summary: "Selects a keyspace by its number or its name. Redis' databases are keyspaces here.",
  run: (session, [word]) => {
    const { gateway } = session
    try {
      session.select(findKeyspace(gateway, word!))
      return OK
    } catch (error) {
      // Some clients ignore the error, and would continue in the wrong keyspace. So select a
      // stand-in keyspace that refuses all keys. If the node has no cluster map yet, disconnect
      // instead.
      if (gateway.node.epoch === 0) session.quit()
      else if (isMissing(error, word!)) session.select(session.keyspace.missing(shown(word!)))
      throw error
    }
  },
  // In MULTI, find the keyspace now: later commands get its prefix when they are queued.
  whenQueued: ({ gateway, transaction }, [word]) => {
    const queued = (run: CommandSpec['run']) =>
      new Command({ ...SELECT_COMMAND, alone: false, run })
    try {
      const keyspace = findKeyspace(gateway, word!)
      transaction!.keyspace = keyspace
      return queued((session) => {
        session.select(keyspace)
        return OK
      })
    } catch (error) {
      // An unknown keyspace aborts the transaction. Other errors wait for EXEC, as in Redis.
      const { code } = error as ReplyError
      if (code === 'CASSIO_NO_KEYSPACE' || gateway.node.epoch === 0) throw error
      return queued(() => {
        throw error
      })
    }
  },
}

/**
 * Whether SELECT has failed only because the keyspace does not currently exist. Any other failure
 * also occurs in Redis, where programs expect to stay in their current database afterwards.
 */
function isMissing(error: unknown, word: Buffer): boolean {
  if ((error as ReplyError).code !== 'CASSIO_NO_KEYSPACE') return false
  const number = Number(shown(word))
  return !isNumber(word) || (number > 0 && number < KEYSPACES_MAX)
}

function isNumber(word: Buffer): boolean {
  return /^-?\d+$/.test(shown(word))
}

/**
 * Returns the keyspace that `word` identifies, by number or by name.
 * @throws ReplyError, which has Redis' own text if no keyspace has ever been created.
 * @throws CassioError CASSIO_NO_KEYSPACE, or CASSIO_UNAVAILABLE before the node has a cluster map.
 */
export function findKeyspace({ node }: RespGateway, word: Buffer): ClientKeyspace {
  const { keyspace } = node
  if (node.epoch === 0 && shown(word) !== '0') throw node.notFormed()
  const hasKeyspaces = (node.formedView?.map.keyspacesCreated ?? 0) > 0
  if (hasKeyspaces && !isNumber(word)) return keyspace.named(shown(word))
  const number = parseInteger(word)
  if (number < -INT_MAX - 1n || number > INT_MAX) {
    throw refusal(`value is out of range, value must between ${-INT_MAX - 1n} and ${INT_MAX}`)
  }
  const found = keyspace.at(Number(number))
  if (found !== undefined) return found
  if (!hasKeyspaces) throw refusal(OUT_OF_RANGE)
  throw new ReplyError(`ERR ${OUT_OF_RANGE}; ${keyspace.describeAll()}`, 'CASSIO_NO_KEYSPACE')
}
