import { partitionOfKey } from '@cassiopeia/placement'
import {
  type ConsistencyCode,
  ConsistencyLevel,
  consistencyName,
  ownRefusal,
  parseConsistencyLevel,
  wrongCount,
} from '@cassiopeia/protocol'
import { argument, KEY, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'

const ONE_KEY = { first: 1, last: 1, step: 1 }

/** Commands that Redis does not have. */
export const CASSIOPEIA_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'cassio.consistency',
    arity: -1,
    flags: ['fast'],
    // Waits for earlier requests to end, so that they keep their consistency level.
    alone: true,
    group: 'cassiopeia',
    since: '0.1.0',
    arguments: [optional(argument('level'))],
    summary: "Returns or sets the connection's consistency level: how many replicas must answer.",
    run: (session, [level, ...more]) => {
      if (more.length > 0) throw wrongCount('cassio.consistency')
      if (level === undefined) return consistencyName(session.level)
      try {
        session.chooseLevel(parseLevel(level))
      } catch (error) {
        throw ownRefusal((error as Error).message)
      }
      return OK
    },
    // In MULTI this command runs after the commit, so set the transaction's level now.
    whenQueued: ({ transaction }, args) => {
      try {
        if (args.length === 1) transaction!.level = parseLevel(args[0]!)
      } catch {
        // The command fails again when it runs, and EXEC reports that error.
      }
      return undefined
    },
  },
  {
    name: 'cassio.where',
    arity: 2,
    flags: ['fast'],
    keys: ONE_KEY,
    group: 'cassiopeia',
    since: '0.1.0',
    arguments: [KEY],
    summary: "Returns a key's partition, and the addresses of its replicas.",
    run: (session, [key]) => {
      const { view } = session.gateway.node
      const { table, map } = view
      const partition = partitionOfKey(key!, table.partitionBits)
      return new Map<string, Reply>([
        ['partition', partition],
        ['epoch', map.epoch],
        ['replicas', view.rowOf(partition).holders.map((member) => view.addressOf(member))],
      ])
    },
  },
  {
    name: 'cassio.explain',
    arity: 2,
    flags: ['readonly'],
    keys: ONE_KEY,
    group: 'cassiopeia',
    since: '0.1.0',
    arguments: [KEY],
    summary: "Returns the replicas' votes on a key, and explains the result.",
    run: async (session, [key]) => {
      const { node, deadlineMs } = session.gateway
      return replyOf(await node.call('explain', { key }, deadlineMs, session.login))
    },
  },
]

/** @throws CassioError if there is no such level. */
function parseLevel(word: Buffer): ConsistencyCode {
  return ConsistencyLevel[parseConsistencyLevel(word.toString('latin1', 0, 32))]
}

/** Converts plain data to a reply. Objects become maps. */
function replyOf(data: unknown): Reply {
  if (data === null || data === undefined) return undefined
  if (Array.isArray(data)) return data.map(replyOf)
  if (typeof data !== 'object') return data as string | number
  return new Map(Object.entries(data).map(([name, value]) => [name, replyOf(value)]))
}
