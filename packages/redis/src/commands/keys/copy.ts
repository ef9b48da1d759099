import { type ClientKeyspace, type CopyOrder, loadCopyCollection } from '@cassiopeia/kv'
import {
  CassioError,
  HEADER_KIND,
  parseInteger,
  refusal,
  smallInteger,
  syntaxError,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { argument, KEY, optional, word } from '../../arguments/command-arguments'
import type { Caller, CommandSpec, MultiKeyOperation } from '../../command'
import { forwarderFor } from '../../forwarding'
import { FIRST_KEY, multiKeyCommand } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { stagingCallerOf } from '../common/staging-caller'
import { OUT_OF_RANGE } from '../connection/select'
import { TWO_KEYS } from '../lists/list-moves'

const SAME_KEY_TEXT = 'source and destination objects are the same'

export const COPY_COMMAND: CommandSpec = {
  name: 'copy',
  arity: -3,
  flags: ['write', 'denyoom'],
  keys: TWO_KEYS,
  group: 'generic',
  since: '6.2.0',
  arguments: [
    { name: 'source', type: 'key' },
    { name: 'destination', type: 'key' },
    optional(argument('destination-db', 'integer', 'DB')),
    optional(word('REPLACE')),
  ],
  summary: 'Copies the value of a key to another key.',
  // Turns the option DB into the destination's keyspace prefix. An invalid DB is refused later.
  withKeyspace: (keyspace, [from, to, ...options]) => {
    const rest: Buffer[] = []
    let whole = to!
    for (let i = 0; i < options.length; i += 1) {
      if (options[i]!.toString('latin1').toUpperCase() !== 'DB') rest.push(options[i]!)
      else {
        const other = keyIn(keyspace, options[i + 1], to!)
        if (other === undefined) return [from!, to!, ...rest, ...options.slice(i)]
        whole = other
        i += 1
      }
    }
    return [from!, whole, ...rest]
  },
  multiKey: (caller, args) => copying(caller, parseCopyRequest(args), 'whole'),
  run: copy,
}

export const MOVE_COMMAND: CommandSpec = multiKeyCommand({
  name: 'move',
  arity: 3,
  flags: ['write', 'fast'],
  keys: FIRST_KEY,
  keysIn: ([from, _number, ...to]) => [from!, ...to],
  alone: true,
  group: 'generic',
  since: '1.0.0',
  arguments: [KEY, argument('db', 'integer')],
  summary: 'Moves a key to another keyspace, unless it has a value there.',
  // If the target keyspace exists, appends the key with that keyspace's prefix as an argument.
  withKeyspace: (keyspace, args) => {
    const to = keyIn(keyspace, args[1], args[0]!)
    return to === undefined ? args : [...args, to]
  },
  multiKey: (caller, [from, number, to]) => {
    parseInteger(number!)
    if (to === undefined) throw refusal(OUT_OF_RANGE)
    if (from!.equals(to)) throw refusal(SAME_KEY_TEXT)
    // Copy and delete instead of renaming: a large collection stores each element under a key of
    // its own, and these keys contain the keyspace.
    const copy = copying(caller, { from: from!, to, isReplacing: false }, 'whole')
    return (keys) => (copy(keys) === 0 ? 0 : keys.update(from!, () => ({ next: null, reply: 1 })))
  },
})

/** Returns `key` with the prefix of keyspace number `word`; undefined for an unknown keyspace. */
function keyIn(own: ClientKeyspace, word: Buffer | undefined, key: Buffer): Buffer | undefined {
  const number = word && smallInteger(word)
  return number === undefined ? undefined : own.at(number)?.wholeKey(withoutKeyspace(key))
}

/**
 * Runs COPY. A large collection that exceeds one page is copied page by page. If it keeps changing
 * meanwhile, COPY falls back to one transaction, which fails if the collection is too large.
 */
async function copy(session: RespSession, args: Buffer[]): Promise<Reply> {
  const { keyService, node } = session.gateway
  const order = parseCopyRequest(args)
  const keys = [order.from, order.to]
  const { level } = session
  const caller = stagingCallerOf(session, keys)
  try {
    const elsewhere = forwarderFor(session, COPY_COMMAND, args)
    return await keyService.transact(copying(session, order, 'page'), keys, {
      elsewhere,
      level,
      client: session,
    })
  } catch (error) {
    if (!isTooLarge(error)) throw error
  }
  const isCopied = await loadCopyCollection().copyInPages(node, order, caller)
  if (isCopied !== undefined) return Number(isCopied)
  caller.check()
  return keyService.transact(copying(session, order, 'whole'), keys, { level }).catch((error) => {
    if (!(error instanceof loadCopyCollection().CopyLimitError)) throw error
    const message = 'the source has changed during each attempt to copy it; pause its writers'
    throw new CassioError('CASSIO_REFUSED', message)
  })
}

/** @param limit How much of a large collection may be copied. */
function copying(caller: Caller, order: CopyOrder, limit: 'page' | 'whole'): MultiKeyOperation {
  const { from, to, isReplacing } = order
  return (keys) => {
    const found = keys.find(from)
    if (found === undefined || (!isReplacing && keys.find(to) !== undefined)) return 0
    if (found.kind !== HEADER_KIND) return keys.update(to, () => ({ next: found, reply: 1 }))
    loadCopyCollection().copyInTransaction(keys, caller.gateway.keyService, found, to, limit)
    return 1
  }
}

function parseCopyRequest([from, to, ...options]: readonly Buffer[]): CopyOrder {
  let isReplacing = false
  for (let i = 0; i < options.length; i += 1) {
    const option = options[i]!.toString('latin1').toUpperCase()
    if (option === 'REPLACE') isReplacing = true
    else if (option === 'DB' && options[i + 1] !== undefined) {
      i += 1
      if (parseInteger(options[i]!) !== 0n) throw refusal(OUT_OF_RANGE)
    } else throw syntaxError()
  }
  if (from!.equals(to!)) throw refusal(SAME_KEY_TEXT)
  return { from: from!, to: to!, isReplacing }
}

function isTooLarge(error: unknown): boolean {
  return (error as CassioError).code === 'CASSIO_VALUE_TOO_LARGE'
}
