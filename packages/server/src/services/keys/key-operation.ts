import type { StampText, StoredValue } from '@cassiopeia/protocol'
import type { Collection } from '../../replication/headers/collection'
import type { KeyState } from '../../replication/paxos/advance'

/** The value of a key as a read has found it. */
export interface FoundValue extends StoredValue {
  readonly stamp: Buffer
  /**
   * Opens a large collection. Set if the value is a header, and an operation gets it: in
   * `KeyService.update`, `transact`, `readInPlace` and `readKeys`. Each call begins from this value.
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
export type KeyOperation<Reply> = (
  found: FoundValue | undefined,
  /** The stamp of the key's last change, even if the key has no value; empty if it is unknown. */
  changed: StampText,
) => {
  /** Null: the key is deleted. */
  readonly next?: StoredValue | null
  readonly reply: Reply
}

/** A text that changes whenever the value does, including when it expires. */
export function versionIn({ value, changed }: Pick<KeyState, 'value' | 'changed'>): string {
  return value === undefined ? `${changed} absent` : changed
}

export function foundIn({
  value,
  changed,
}: Pick<KeyState, 'value' | 'changed'>): FoundValue | undefined {
  return value && new Found(value, changed)
}

/** Few commands need the stamp, so it is converted only when one asks for it. */
class Found implements FoundValue {
  readonly kind: StoredValue['kind']
  readonly bytes: Buffer
  readonly expiryMs: number

  constructor(
    value: StoredValue,
    private readonly changed: StampText,
  ) {
    this.kind = value.kind
    this.bytes = value.bytes
    this.expiryMs = value.expiryMs
  }

  get stamp(): Buffer {
    return Buffer.from(this.changed, 'hex')
  }
}
