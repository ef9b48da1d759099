import { asUnknown, CassioError } from '@cassiopeia/protocol'
import type { WriteSink } from '../store'

type Resolve = () => void
type Reject = (error: CassioError) => void

/**
 * The promises of running writes, by token (a number that identifies a write to the store). Cells
 * that are written together share a token, whose promise settles when the last cell is answered.
 */
export class PendingWrites implements WriteSink {
  private readonly resolves: (Resolve | undefined)[] = []
  private readonly rejects: (Reject | undefined)[] = []
  private readonly unanswered: number[] = []
  private readonly written: number[] = []
  private readonly errors: (CassioError | undefined)[] = []
  private readonly free: number[] = []
  /** `resolve` and `reject` of the promise that was created last. */
  private newResolve: Resolve | undefined
  private newReject: Reject | undefined

  /** Returns a token for `cells` cells, 1 or more, that are about to be written. */
  begin(cells: number): number {
    const token = this.free.pop() ?? this.addToken()
    this.unanswered[token] = cells
    this.written[token] = 0
    return token
  }

  /** The promise for a token. Call it once, in the same turn of the event loop as `begin`. */
  promise(token: number): Promise<void> {
    const promise = new Promise<void>(this.takeFunctions)
    this.resolves[token] = this.newResolve
    this.rejects[token] = this.newReject
    return promise
  }

  onWritten(token: number, newest: Buffer | undefined): void {
    if (newest === undefined) this.written[token]! += 1
    else this.errors[token] ??= newerVersionError()
    this.answer(token)
  }

  onWriteFailed(token: number, error: CassioError): void {
    this.errors[token] ??= error
    // The cell may be stored. Count it, so that the token's error says `applied: 'unknown'`.
    if (error.applied === 'unknown') this.written[token]! += 1
    this.answer(token)
  }

  private answer(token: number): void {
    const unanswered = this.unanswered[token]! - 1
    this.unanswered[token] = unanswered
    if (unanswered > 0) return
    const resolve = this.resolves[token]!
    const reject = this.rejects[token]!
    const error = this.errors[token]
    // Do not keep the promise in memory while the slot is free.
    this.resolves[token] = undefined
    this.rejects[token] = undefined
    this.errors[token] = undefined
    this.free.push(token)
    if (error === undefined) resolve()
    else reject(this.written[token] === 0 ? error : asUnknown(error))
  }

  private addToken(): number {
    const token = this.resolves.length
    this.resolves.push(undefined)
    this.rejects.push(undefined)
    this.errors.push(undefined)
    this.unanswered.push(0)
    this.written.push(0)
    return token
  }

  /** A promise executor shared by all promises, to avoid allocating a closure for each. */
  private readonly takeFunctions = (resolve: Resolve, reject: Reject): void => {
    this.newResolve = resolve
    this.newReject = reject
  }
}

function newerVersionError(): CassioError {
  const message = 'broken invariant: the write met a newer version, but only this store may write'
  return new CassioError('CASSIO_INTERNAL', message)
}
