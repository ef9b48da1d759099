import type { Collection, Header } from '@cassiopeia/collections'
import { HEADER_KIND, type StoredValue } from '@cassiopeia/protocol'
import type { ElementSession } from '../../replication/large-collections/element-session'
import type { KeyState } from '../../replication/paxos/operations/advance'

type FoundState = Pick<KeyState, 'value' | 'changed'>

export interface FoundValue extends StoredValue {
  /**
   * Within a transaction, read the stamp only if needed, and before the operation returns: see
   * `TransactionView`. The stamp is empty if the same transaction has changed the key.
   */
  readonly stamp: Buffer
  /**
   * Opens a large collection. Present if the value is such a collection's header, and was found by
   * `KeyService.update`, `transact` or `readInPlace`. Each call begins again from this value.
   */
  readonly open?: (() => FoundCollection) | undefined
}

export interface FoundCollection extends Collection {
  /** Returns the key's next value. The collection must not be changed afterwards. */
  toValue(expiryMs: number): StoredValue
}

/** Decides from the current value what to write and answer. Without `next`, nothing changes. */
export type KeyOperation<Reply> = (found: FoundValue | undefined) => {
  /** Null: the key is deleted. */
  readonly next?: StoredValue | null
  readonly reply: Reply
  /** Whether the value may grow even above the keyspace's quota. See `despiteQuota`. */
  readonly ignoresQuota?: boolean
  /** Whether the value records the present time. See `TransactionView.shortestTimerMs`. */
  readonly startsTimer?: boolean
}

/**
 * Lets an operation make its value larger in a keyspace that is above its quota. Use it only if the
 * operation adds no new user data, and a client needs it in order to remove or keep data.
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

/**
 * A large collection's header. `bytes` is a lazy getter, so a copy made by `{ ...found }` lacks it.
 * `headerOf` still works on such a copy.
 */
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

/** A found value. Few commands need its stamp, so the stamp is converted only on demand. */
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
