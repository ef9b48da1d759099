import { isUint8Array } from 'node:util/types'
import { asUnknown, CassioError } from '@cassiopeia/protocol'
import type { Entry, WriteReceipt } from '../dispatch/answers'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'

/** A change fails after losing the race against other clients this many times in a row. */
const CHANGES_MAX = 200

/** The result of a conditional write. */
type Receipt = Pick<WriteReceipt, 'applied' | 'stamp' | 'current'>

export interface Changed<Value> {
  readonly value: Value | undefined
  /** The stamp of the write; undefined when nothing had to be written. */
  readonly stamp: string | undefined
}

/**
 * A value that several clients change by conditional writes. This class remembers the latest
 * version seen, so a change takes one round trip if no other client has changed the value since.
 */
export class SharedValue<Value> {
  private known: Entry<Value> | undefined
  /** Whether `known` may be wrong, because the outcome of the last write is unknown. */
  protected isUnsure = false

  constructor(
    private readonly client: CoordinationClient,
    protected readonly key: Key,
    /** Milliseconds until the value expires if it is not changed; undefined for never. */
    private readonly ttlMsOf: (value: Value) => number | undefined,
    /** Whether a stored value has the expected form. If not, the key is used for something else. */
    private readonly isOwn: (value: Partial<Value>) => boolean,
  ) {}

  /** The value when it was last read or written. */
  get latest(): Value | undefined {
    return this.known?.value
  }

  async read(): Promise<Value | undefined> {
    this.see(await this.client.getEntry<Value>(this.key, { consistency: 'QUORUM' }))
    this.isUnsure = false
    return this.latest
  }

  /** Reads the value, unless `latest` is known to include this client's writes. */
  async readIfUnsure(): Promise<void> {
    if (this.isUnsure) await this.read()
  }

  /**
   * Replaces the value by what `change` returns, and tries again if another client wrote first.
   * @param change Returns its argument to change nothing, or undefined to delete the value.
   * @throws CassioError. If a write's answer is lost, its outcome is looked up before failing.
   */
  async change(change: (value: Value | undefined) => Value | undefined): Promise<Changed<Value>> {
    if (this.isUnsure) await this.read()
    for (let attempt = 0; attempt < CHANGES_MAX; attempt += 1) {
      const before = this.latest
      const value = change(before)
      if (value === before) return { value, stamp: undefined }
      const { applied, current, stamp } = await this.write(value)
      if (applied) {
        this.known = value === undefined ? undefined : { value, stamp }
        return { value, stamp }
      }
      this.see(current as Entry<Value> | undefined)
    }
    const message = `other clients have changed the key first, ${CHANGES_MAX} times in a row`
    throw new CassioError('CASSIO_OVERLOADED', message)
  }

  /** Remembers an entry as the latest version. @throws CassioError as `checkOwnValue` does. */
  protected see(entry: Entry<Value> | undefined): void {
    checkOwnValue(entry?.value, this.isOwn)
    this.known = entry
  }

  private write(value: Value | undefined): Promise<Receipt> {
    const { client, key, known } = this
    const when = known === undefined ? { ifAbsent: true } : { ifStamp: known.stamp }
    return this.settle(() =>
      value === undefined
        ? client.del(key, { consistency: 'SERIAL', ifStamp: known!.stamp })
        : client.set(key, value, { ...when, consistency: 'SERIAL', ttlMs: this.ttlMsOf(value) }),
    )
  }

  /** Makes a write. If its answer is lost, the outcome is looked up. */
  protected async settle(write: () => Promise<Receipt>): Promise<Receipt> {
    try {
      return await write()
    } catch (error) {
      if ((error as CassioError).applied === 'none') throw error
      const wasUnsure = this.isUnsure
      this.isUnsure = true
      const receipt = await this.lookUpOutcome(error as CassioError)
      this.isUnsure = wasUnsure
      return receipt
    }
  }

  /**
   * Finds out whether a write whose answer was lost took effect.
   * @throws `error` when this cannot be found out.
   */
  private async lookUpOutcome(error: CassioError): Promise<Receipt> {
    if (error.operation === undefined) throw error
    const { state, stamp = '' } = await this.client
      .outcome(error.operation)
      .catch((failure) => Promise.reject(asUnknown(failure)))
    if (state === 'unknown') throw error
    if (state === 'done') return { stamp, applied: true }
    const current = await this.client.getEntry(this.key, { consistency: 'SERIAL' })
    return { stamp, applied: false, ...(current && { current }) }
  }
}

/**
 * Checks that a key holds the kind of value that a lock or the like stores there.
 * @throws CassioError CASSIO_INVALID when the key is used for something else. Nothing is changed
 *   then.
 */
export function checkOwnValue<Value>(
  value: unknown,
  isOwn: (value: Partial<Value>) => boolean,
): Value | undefined {
  if (value === undefined || isOwn(Object(value) as Partial<Value>)) return value as Value
  throw new CassioError('CASSIO_INVALID', 'the key is used for something else', {
    advice: 'Use a key that nothing else writes to.',
  })
}

/** Appends `name` to `key`, for an auxiliary key. */
export function siblingKey(key: Key, name: string): Key {
  if (typeof key === 'string') return key + name
  if (isUint8Array(key)) return Buffer.concat([key, Buffer.from(name)])
  throw new CassioError('CASSIO_INVALID', 'a key must be text or bytes')
}
