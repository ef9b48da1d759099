import { CassioError, HEADER_KIND } from '@cassiopeia/protocol'
import type { CopyOrder } from '../../../services/collections/copy-collection'
import { argument, optional, word } from '../arguments/command-arguments'
import type { Caller, CommandSpec } from '../command'
import { forwarderFor } from '../forwarding'
import type { MultiKeyOperation } from '../multi-key-command'
import { parseInteger } from '../protocol/integers'
import { refusal, syntaxError } from '../protocol/refusals'
import type { Reply } from '../protocol/reply'
import type { RespSession } from '../resp-session'
import { TWO_KEYS } from './list-moves'

const ID_BYTES = 16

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
  multiKey: (caller, args) => copying(caller, orderOf(args), 'whole'),
  run: copy,
}

/**
 * A collection of more than one page is copied in pages. If it keeps changing meanwhile, it is
 * copied in one transaction after all, if that is possible.
 */
async function copy(session: RespSession, args: Buffer[]): Promise<Reply> {
  const { keyService, node } = session.gateway
  const order = orderOf(args)
  const keys = [order.from, order.to]
  try {
    const elsewhere = forwarderFor(session, COPY_COMMAND, args)
    return await keyService.transact(copying(session, order, 'page'), keys, { elsewhere })
  } catch (error) {
    if (!isTooLarge(error) || !keyService.hasLargeCollections) throw error
  }
  const isCopied = await load().copyInPages(node, order, {
    newId: () => node.transport.random.bytes(ID_BYTES),
    isWanted: () => !session.closed,
  })
  if (isCopied !== undefined) return Number(isCopied)
  return keyService.transact(copying(session, order, 'whole'), keys).catch((error) => {
    if (!(error instanceof load().CopyLimitError)) throw error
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
    load().copyInTransaction(keys, caller.gateway.keyService.forms, found, to, limit)
    return 1
  }
}

function orderOf([from, to, ...options]: readonly Buffer[]): CopyOrder {
  let isReplacing = false
  for (let i = 0; i < options.length; i += 1) {
    const option = options[i]!.toString('latin1').toUpperCase()
    if (option === 'REPLACE') isReplacing = true
    else if (option === 'DB' && options[i + 1] !== undefined) {
      i += 1
      if (parseInteger(options[i]!) !== 0n) throw refusal('DB index is out of range')
    } else throw syntaxError()
  }
  if (from!.equals(to!)) throw refusal('source and destination objects are the same')
  return { from: from!, to: to!, isReplacing }
}

function isTooLarge(error: unknown): boolean {
  return (error as CassioError).code === 'CASSIO_VALUE_TOO_LARGE'
}

function load(): typeof import('../../../services/collections/copy-collection') {
  return require('../../../services/collections/copy-collection')
}
