import type { Collection, Header } from '@cassiopeia/collections'
import { HEADER_KIND, type StoredValue } from '@cassiopeia/protocol'
import type { ElementSession } from '../../replication/headers/element-session'
import type { KeyState } from '../../replication/paxos/operations/advance'

type FoundState = Pick<KeyState, 'value' | 'changed'>

/** The value of a key as a read has found it. */
export interface FoundValue extends StoredValue {
  /**
   * Within a transaction, read it only if it is needed, and before the operation returns: see
   * `TransactionView`. It is empty if the same transaction has changed the key.
   */
  readonly stamp: Buffer
  /**
   * Opens a large collection. Set if the value is a header, and an operation gets it: in
   * `KeyService.update`, `transact`, `readInPlace` and `readKeys`. Each call begins from this
   * value.
   */
  readonly open?: (() => FoundCollection) | undefined
}

export interface FoundCollection extends Collection {
  /** Returns the key's next value. The collection must not be changed afterwards. */
  toValue(expiryMs: number): StoredValue
}

/**
 * Decides from the present value what to write and what to answer. Without `next`, the key stays as
 * it is.
 */
export type KeyOperation<Reply> = (found: FoundValue | undefined) => {
  /** Null: the key is deleted. */
  readonly next?: StoredValue | null
  readonly reply: Reply
  /** See `despiteQuota`. */
  readonly ignoresQuota?: boolean
}

/**
 * Lets an operation make its value larger in a keyspace that is above its quota. That is for
 * operations that bring no new data, and without which a client could not remove or keep any.
 */
export function despiteQuota<Reply>(operation: KeyOperation<Reply>): KeyOperation<Reply> {
  return (found) => ({ ...operation(found), ignoresQuota: true })
}

/** A text that changes whenever the value does, including when it expires. */
export function versionIn({ value, changed }: FoundState): string {
  return value === undefined ? `${changed} absent` : changed
}

export function foundIn(state: FoundState): FoundValue | undefined {
  return state.value && new Found(state.value, state)
}

/** Like `foundIn`, for an operation that may open a large collection. */
export function foundWith(
  elements: ElementSession,
  key: Buffer,
  state: FoundState,
): FoundValue | undefined {
  const { value } = state
  if (value?.kind !== HEADER_KIND) return foundIn(state)
  const header = elements.headerOf(value, key)
  return new FoundHeader(header, value.expiryMs, state, () => elements.open(key, header))
}

/** A copy by `{ ...found }` has no bytes, but `headerOf` finds its header. */
class FoundHeader implements FoundValue {
  readonly kind = HEADER_KIND

  constructor(
    readonly header: Header,
    readonly expiryMs: number,
    private readonly state: FoundState,
    readonly open: () => FoundCollection,
  ) {}

  get bytes(): Buffer {
    return this.header.encoded
  }

  get stamp(): Buffer {
    return Buffer.from(this.state.changed, 'hex')
  }
}

/** Few commands need the stamp, so it is converted only when one asks for it. */
class Found implements FoundValue {
  readonly kind: StoredValue['kind']
  readonly bytes: Buffer
  readonly expiryMs: number

  constructor(
    value: StoredValue,
    private readonly state: FoundState,
  ) {
    this.kind = value.kind
    this.bytes = value.bytes
    this.expiryMs = value.expiryMs
  }

  get stamp(): Buffer {
    return Buffer.from(this.state.changed, 'hex')
  }
}
