import type { ClientKeyspace } from '@cassiopeia/kv'
import { parseInteger, refusal, shown } from '@cassiopeia/protocol'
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
      else session.select(session.keyspace.missing(shown(word!)))
      throw error
    }
  },
  // In MULTI, find the keyspace now: later commands get its prefix when they are queued. An error
  // aborts the transaction, or they would run in the wrong keyspace.
  whenQueued: ({ gateway, transaction }, [word]) => {
    const keyspace = findKeyspace(gateway, word!)
    transaction!.keyspace = keyspace
    const run: CommandSpec['run'] = (session) => {
      session.select(keyspace)
      return OK
    }
    return new Command({ ...SELECT_COMMAND, alone: false, run })
  },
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
  const list = hasKeyspaces ? `; ${keyspace.describeAll()}` : ''
  throw new ReplyError(`ERR ${OUT_OF_RANGE}${list}`, 'CASSIO_NO_KEYSPACE')
}
