import type { CollectionPage, PageLimits } from '@cassiopeia/collections'
import { type AtomicKeys, loadStoreResult } from '@cassiopeia/kv'
import { CassioError, ITEMS_COUNT_AT } from '@cassiopeia/protocol'
import type { CommandSpec } from '../../command'
import { forwarderFor } from '../../forwarding'
import { dataValue } from '../../key-command'
import type { RespSession } from '../../resp-session'
import { stagingCallerOf } from './staging-caller'

/** A set or sorted set that is computed from other keys. */
export interface Computed<Cursor> {
  /** Whether computing all of it in one transaction would delay other clients. */
  isLong(page: PageLimits): boolean
  /**
   * Computes the whole result as a small collection (a single value); undefined if it is empty.
   * @param advice The advice that the error gives if the result is too large.
   * @throws CassioError CASSIO_VALUE_TOO_LARGE.
   */
  value(alternative: string): Buffer | undefined
  page(cursor: Cursor | undefined, limits: PageLimits): CollectionPage<Cursor>
}

export interface StoreRequest<Cursor> {
  readonly to: Buffer
  readonly sources: readonly Buffer[]
  /** Opens the source keys. @throws ReplyError WRONGTYPE. */
  readonly open: (keys: AtomicKeys) => Computed<Cursor>
}

/**
 * Defines a command such as SUNIONSTORE, which stores a computed collection and returns its number
 * of members. Outside transactions, a long result is built in pages and may have any size. If the
 * sources keep changing meanwhile, the command falls back to one transaction. The result must then
 * fit in a single value.
 */
export function storingCommand<Cursor>(
  spec: Omit<CommandSpec, 'run' | 'multiKey'>,
  parse: (args: readonly Buffer[]) => StoreRequest<Cursor>,
): CommandSpec {
  const advice = `send ${spec.name.toUpperCase()} outside transactions and scripts`
  const command: CommandSpec = {
    ...spec,
    multiKey: (_session, args) => storeWhole(parse(args), advice),
    run: (session, args) => {
      const request = parse(args)
      const { keyService } = session.gateway
      const storeIfShort = (keys: AtomicKeys) => {
        const computed = request.open(keys)
        if (computed.isLong(keyService.stagedPage))
          throw new CassioError('CASSIO_VALUE_TOO_LARGE', 'it needs pages')
        return store(keys, request.to, computed.value(advice))
      }
      const elsewhere = forwarderFor(session, command, args)
      return keyService
        .transact(storeIfShort, [request.to, ...request.sources], {
          elsewhere,
          level: session.level,
          client: session,
        })
        .catch((error: CassioError) => {
          if (error.code !== 'CASSIO_VALUE_TOO_LARGE') throw error
          session.keyspace.check()
          return inPages(session, request)
        })
    },
  }
  return command
}

async function inPages<Cursor>(
  session: RespSession,
  request: StoreRequest<Cursor>,
): Promise<number> {
  const { keyService, node } = session.gateway
  const { to, sources, open } = request
  const caller = stagingCallerOf(session, [to, ...sources])
  const { storeInPages } = loadStoreResult()
  const count = await storeInPages<Cursor>(
    node,
    {
      to,
      sources,
      page: (keys, cursor) => open(keys).page(cursor, keyService.stagedPage),
      store: (keys, value) => store(keys, to, value),
    },
    caller,
  )
  if (count !== undefined) return count
  caller.check()
  const advice = 'a larger result needs sources that do not change while it is stored'
  return keyService.transact(storeWhole(request, advice), [to, ...sources])
}

function storeWhole<Cursor>(
  { to, open }: StoreRequest<Cursor>,
  advice: string,
): (keys: AtomicKeys) => number {
  return (keys) => store(keys, to, open(keys).value(advice))
}

function store(keys: AtomicKeys, to: Buffer, value: Buffer | undefined): number {
  const next = value === undefined ? null : dataValue(value)
  return keys.update(to, () => ({ next, reply: value?.readUInt32BE(ITEMS_COUNT_AT) ?? 0 }))
}
