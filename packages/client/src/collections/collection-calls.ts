import { isUtf8 } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import {
  CassioError,
  COMMAND_ITEMS_MAX,
  type CollectionChange,
  type CollectionInfo,
  type CollectionRead,
  type CollectionReadAnswer,
  type ConsistencyCode,
  consistencyName,
  encodeText,
  keyHash,
  parseReply,
} from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import {
  type CallOptions,
  checkNames,
  levelOf,
  OptionNames,
  type ReadOptions,
} from '../call-options'
import type { Caller } from '../dispatch/caller'
import { type ItemsOptions, readPages } from '../keys/items'
import type { Reply } from './replies'

/** Sends the commands of a handle (such as `HashHandle`), and decodes the items in the replies. */
export class CollectionCalls<Item> {
  /** @param isBinary Whether all items are returned as bytes. */
  constructor(
    private readonly caller: Caller,
    private readonly atomic: AtomicCalls,
    private readonly key: Buffer,
    private readonly isBinary = false,
  ) {}

  asBytes(): CollectionCalls<Buffer> {
    return new CollectionCalls(this.caller, this.atomic, this.key, true)
  }

  async read(name: CollectionRead, args: Buffer[], options: ReadOptions = {}): Promise<Reply> {
    checkNames(options, OptionNames.read)
    const { caller, key } = this
    const level = consistencyName(levelOf(options, caller.settings.readLevel) as ConsistencyCode)
    const { timeoutMs, signal } = options
    const params = { key, level, name, args }
    const hash = keyHash(key, 0, key.length)
    const { reply } = await caller.call<CollectionReadAnswer>('collection-read', params, hash, {
      timeoutMs,
      signal,
    })
    return parseReply(reply)
  }

  async change(name: CollectionChange, args: Buffer[], options: CallOptions = {}): Promise<Reply> {
    checkNames(options, OptionNames.call)
    const { reply } = await this.atomic.run(this.key, { do: 'collection', name, args }, options)
    if (reply !== undefined) return parseReply(reply)
    const message = 'the change took effect, but its answer was lost, and was too large to be kept'
    throw new CassioError('CASSIO_FAILED', message, { applied: 'unknown' })
  }

  /** Like `change`, for a command that returns a count. With no `args` it sends nothing. */
  async count(name: CollectionChange, args: Buffer[], options: CallOptions = {}): Promise<number> {
    if (args.length > 0) return Number(String(await this.change(name, args, options)))
    checkNames(options, OptionNames.call)
    return 0
  }

  /** Iterates over the collection in pages. Throws if the collection is not of this `type`. */
  async *items<Each>(
    type: CollectionInfo['type'],
    options: ItemsOptions = {},
  ): AsyncGenerator<Each, void> {
    const { caller, key } = this
    for await (const page of readPages<Each>(caller, key, options, caller.settings)) {
      if (page.collection !== undefined && page.collection.type !== type) {
        throw new CassioError('CASSIO_INVALID', 'the key has a value of another type')
      }
      yield* page.items
    }
  }

  /** Decodes an item of a reply or of a page. */
  itemOf(found: Reply | string): Item {
    if (this.isBinary) return Buffer.from(found as Buffer) as Item
    if (typeof found === 'string') return found as Item
    return (isUtf8(found as Buffer) ? String(found) : Buffer.from(found as Buffer)) as Item
  }

  optionalItemOf(reply: Reply): Item | undefined {
    return reply === undefined ? undefined : this.itemOf(reply)
  }
}

/** Encodes an item. Bytes are copied, because a retry may send them later. @throws TypeError. */
export function bytesOf(item: unknown): Buffer {
  if (typeof item === 'string') return encodeText(item, 'value')
  if (isUint8Array(item)) return Buffer.from(item)
  throw new TypeError(
    `items and fields are text or bytes, not ${item === null ? 'null' : typeof item}`,
  )
}

/** Encodes one item, or an array of them. @throws TypeError, RangeError. */
export function allBytesOf(items: unknown): Buffer[] {
  return Array.isArray(items) ? limited([...items]).map(bytesOf) : [bytesOf(items)]
}

/** @throws RangeError if there are too many items for one call. */
export function limited<Each>(all: readonly Each[]): readonly Each[] {
  if (all.length <= COMMAND_ITEMS_MAX) return all
  throw new RangeError(`a call takes at most ${COMMAND_ITEMS_MAX} items, not ${all.length}`)
}

/** @throws RangeError. */
export function integerBytes(name: string, number: number): Buffer {
  if (Number.isSafeInteger(number)) return Buffer.from(String(number))
  throw new RangeError(`${name} must be a whole number, not ${String(number)}`)
}
