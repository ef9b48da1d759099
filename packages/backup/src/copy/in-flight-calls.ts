import { isUtf8 } from 'node:buffer'
import type { RetryPolicy } from '@cassiopeia/env'
import { KeyMap } from '@cassiopeia/protocol'
import { SendWindow } from './send-window'

/**
 * The most concurrent calls. More calls make larger network frames, but also more work for the
 * garbage collectors of client and node. Measured with `npm run bench:transfer`.
 */
const CALLS_MAX = 2_048
/** No call starts once the keys and values of the calls in progress have this size. */
const BYTES_MAX = 8 * 1024 * 1024

interface Call {
  readonly number: number
  readonly bytes: number
}

/**
 * Keeps many calls to the cluster in progress, within limits. There is never more than one call for
 * a key, so that of several rows with the same key the last one wins. Transient failures are
 * retried.
 */
export class InFlightCalls {
  /** Calls by key, the oldest first. */
  private readonly calls = new KeyMap<Call>()
  private readonly window: SendWindow
  private bytes = 0
  private lastNumber = 0
  private onChange: (() => void) | undefined
  private failure: { readonly error: unknown } | undefined

  constructor(
    private readonly retryPolicy: RetryPolicy,
    private readonly callsMax: number = CALLS_MAX,
  ) {
    this.window = new SendWindow(retryPolicy.clock)
  }

  /** The caller numbers its calls (see `start`). All calls up to this number are done. */
  get doneUpTo(): number {
    for (const { number } of this.calls.values()) return number - 1
    return this.lastNumber
  }

  mayStart(id: string): boolean {
    return (
      this.failure === undefined &&
      this.calls.size < this.callsMax &&
      this.bytes < BYTES_MAX &&
      this.window.isOpen &&
      !this.calls.has(id)
    )
  }

  /**
   * Waits until a call for this key may start.
   * @throws the error of a call that has failed for good.
   */
  async untilMayStart(id: string): Promise<void> {
    while (!this.mayStart(id)) {
      if (this.failure !== undefined) throw this.failure.error
      await this.change()
    }
  }

  /**
   * @param id The key's `keyId`.
   * @param number Must increase from call to call.
   * @param sentBytes What counts against the `SendWindow`. Give 0 for a call of many requests,
   *   whose duration says nothing about the link.
   */
  start(
    id: string,
    number: number,
    bytes: number,
    call: () => Promise<unknown>,
    sentBytes = bytes,
  ): void {
    this.window.enter(sentBytes)
    this.calls.set(id, { number, bytes })
    this.bytes += bytes
    this.lastNumber = number
    const onDone = () => {
      this.retryPolicy.succeeded()
      this.window.leave(sentBytes, true)
      this.calls.delete(id)
      this.bytes -= bytes
      this.onChange?.()
    }
    call().then(onDone, (error: unknown) =>
      this.repeat(error, call, sentBytes).then(onDone, this.fail),
    )
  }

  skip(number: number): void {
    this.lastNumber = number
  }

  /**
   * Resolves when no call is in progress.
   * @throws as `untilMayStart`, without waiting for the other calls.
   */
  async settled(): Promise<void> {
    while (this.calls.size > 0 && this.failure === undefined) await this.change()
    if (this.failure !== undefined) throw this.failure.error
  }

  private async repeat(
    first: unknown,
    call: () => Promise<unknown>,
    sentBytes: number,
  ): Promise<void> {
    let error = first
    for (let attempt = 1; ; attempt += 1) {
      this.window.leave(sentBytes, false)
      await this.retryPolicy.afterFailure(error, attempt)
      await this.window.enterInTurn(sentBytes)
      if (this.failure !== undefined) throw error
      try {
        await call()
        return
      } catch (again) {
        error = again
      }
    }
  }

  private readonly fail = (error: unknown): void => {
    this.failure ??= { error }
    this.retryPolicy.stop()
    this.onChange?.()
  }

  private change(): Promise<void> {
    return new Promise((resolve) => {
      this.onChange = resolve
    })
  }
}

/** Returns the same string for the same key, whether it is given as text or as bytes. */
export function keyId(key: string | Buffer): string {
  if (typeof key === 'string') return key
  // Valid text never contains a lone surrogate, so this cannot collide with a text key.
  return isUtf8(key) ? key.toString('utf8') : `\ud800${key.toString('latin1')}`
}
