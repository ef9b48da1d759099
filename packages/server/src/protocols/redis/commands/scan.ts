import { CassioError } from '@cassiopeia/protocol'
import type { ClientKeyspace } from '../../../services/keys/client-keyspace'
import { argument, optional } from '../arguments/command-arguments'
import { Glob } from '../arguments/glob'
import type { CommandSpec } from '../command'
import { forEach, ReplySizeLimit } from '../key-batch'
import { typeOf } from '../key-command'
import { parseInteger } from '../protocol/integers'
import { refusal, syntaxError } from '../protocol/refusals'
import type { Reply } from '../protocol/reply'
import type { RespSession } from '../resp-session'
import { scanKeys } from './key-scan'

const COUNT_DEFAULT = 10
/** Commands that read all keys request this many at a time. */
const COUNT_MAX = 10_000

export const KEYS_COMMAND: CommandSpec = {
  name: 'keys',
  arity: 2,
  flags: ['readonly'],
  alone: true,
  group: 'generic',
  since: '1.0.0',
  arguments: [argument('pattern', 'pattern')],
  summary: 'Returns all keys that match a pattern.',
  run: async (session, [pattern], keyspace = session.keyspace) => {
    const glob = new Glob(pattern!)
    const budget = new ReplySizeLimit(session)
    const found: Buffer[] = []
    await forAllKeys(session, keyspace, glob.prefix, (key) => {
      if (!glob.matches(key)) return
      budget.take(key.length)
      found.push(key)
    })
    return found
  },
}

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
  KEYS_COMMAND,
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

interface ScanOptions {
  readonly count: number
  readonly glob: Glob | undefined
  readonly type: string | undefined
}

/** @param args Those of SCAN after the cursor. @throws ReplyError. */
export function parseScanOptions(args: readonly Buffer[]): ScanOptions {
  let count = COUNT_DEFAULT
  let glob: Glob | undefined
  let type: string | undefined
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1]
    const option = args[i]!.toString('latin1').toUpperCase()
    if (value === undefined) throw syntaxError()
    if (option === 'COUNT') count = parseCount(value)
    else if (option === 'MATCH') glob = new Glob(value)
    else if (option === 'TYPE') type = value.toString('latin1').toLowerCase()
    else throw syntaxError()
  }
  return { count, glob, type }
}

/** Scans do not return types, so each key is read. */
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

function parseCount(text: Buffer): number {
  const count = parseInteger(text)
  if (count < 1n) throw syntaxError()
  return count > COUNT_MAX ? COUNT_MAX : Number(count)
}

/** Visits all keys of the cluster, while the client is connected. */
async function forAllKeys(
  session: RespSession,
  keyspace: ClientKeyspace,
  prefix: Buffer | undefined,
  visit: (key: Buffer) => void,
): Promise<void> {
  let from = 0
  do {
    const { keys, next } = await scanKeys(session, keyspace, from, COUNT_MAX, prefix)
    keys.forEach(visit)
    from = next
    if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
  } while (from !== 0)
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
    const isRound = next === 0 ? hasWrapped || start === 0 : hasWrapped && next >= start
    if (isRound || session.closed) return undefined
    hasWrapped ||= next === 0
    from = next
  }
}
