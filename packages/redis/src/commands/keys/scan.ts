import type { ClientKeyspace } from '@cassiopeia/kv'
import { refusal } from '@cassiopeia/protocol'
import { argument, optional } from '../../arguments/command-arguments'
import { parseScanOptions } from '../../arguments/scan-options'
import type { CommandSpec } from '../../command'
import { forEach } from '../../key-batch'
import { typeOf } from '../../key-command'
import { forAllKeys, listKeys, scanKeys } from '../../key-scan'
import type { Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'

export const SCAN_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'scan',
    arity: -2,
    flags: ['readonly'],
    alone: true,
    group: 'generic',
    since: '2.8.0',
    arguments: [
      argument('cursor', 'integer'),
      optional(argument('pattern', 'pattern', 'MATCH')),
      optional(argument('count', 'integer', 'COUNT')),
      optional(argument('type', 'string', 'TYPE')),
    ],
    summary: 'Returns some keys, and the cursor for the next call.',
    run: scan,
  },
  {
    name: 'keys',
    arity: 2,
    flags: ['readonly'],
    alone: true,
    group: 'generic',
    since: '1.0.0',
    arguments: [argument('pattern', 'pattern')],
    summary: 'Returns all keys that match a pattern.',
    run: listKeys,
  },
  {
    name: 'dbsize',
    arity: 1,
    flags: ['readonly', 'fast'],
    alone: true,
    group: 'server',
    since: '1.0.0',
    summary: 'Counts all keys, one by one.',
    run: async (session, _args, keyspace = session.keyspace) => {
      let count = 0
      await forAllKeys(session, keyspace, undefined, () => {
        count += 1
      })
      return count
    },
  },
  {
    name: 'randomkey',
    arity: 1,
    flags: ['readonly'],
    alone: true,
    group: 'generic',
    since: '1.0.0',
    summary: 'Returns a random key. Keys in partitions with few keys are more likely.',
    run: randomKey,
  },
]

async function scan(
  session: RespSession,
  [cursor, ...args]: Buffer[],
  keyspace: ClientKeyspace = session.keyspace,
): Promise<Reply> {
  const from = parseCursor(session, cursor!)
  const { count, glob, type } = parseScanOptions(args)
  const { keys, next } = await scanKeys(session, keyspace, from, count, glob?.prefix)
  const matching = glob === undefined ? keys : keys.filter((key) => glob.matches(key))
  return [
    String(next),
    type === undefined ? matching : await ofType(session, keyspace, matching, type),
  ]
}

/** Returns the keys that have this type. Scans do not return types, so each key is read. */
async function ofType(
  session: RespSession,
  keyspace: ClientKeyspace,
  keys: readonly Buffer[],
  type: string,
): Promise<Buffer[]> {
  const types = await forEach(session, keys, async (key) => {
    const found = await session.gateway.keyService.read(keyspace.wholeKey(key), session.level)
    return found && typeOf(found)
  })
  return keys.filter((_, i) => types[i] === type)
}

/** A cursor is the number of the partition at which to continue, within its keyspace. */
function parseCursor(session: RespSession, text: Buffer): number {
  const { view } = session.gateway.node
  const cursor = /^\d{1,20}$/.test(text.toString('latin1')) ? Number(text) : -1
  if (cursor < 0 || cursor >= 2 ** view.table.partitionBits) throw refusal('invalid cursor')
  return cursor
}

async function randomKey(
  session: RespSession,
  _args: Buffer[],
  keyspace: ClientKeyspace = session.keyspace,
): Promise<Reply> {
  const { node, random } = session.gateway
  const { view } = node
  const start = Math.floor(random.unit() * 2 ** view.table.partitionBits)
  let from = start
  let hasWrapped = false
  for (;;) {
    const { keys, next } = await scanKeys(session, keyspace, from, 1)
    if (keys.length > 0) return keys[Math.floor(random.unit() * keys.length)]
    const hasSeenAll = next === 0 ? hasWrapped || start === 0 : hasWrapped && next >= start
    if (hasSeenAll || session.closed) return undefined
    hasWrapped ||= next === 0
    from = next
  }
}
