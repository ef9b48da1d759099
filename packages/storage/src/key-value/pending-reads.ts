import type { Clock } from '@cassiopeia/env'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  CellFlag,
  cellFlags,
  cellKeyLength,
  cellRecordBytes,
  cellSize,
  invariant,
  isExpired,
} from '@cassiopeia/protocol'
import type { ReadSink } from '../store'
import { copyOfRange } from './write-bytes'

/** Computes a read's result from the key's cell, if it has a value. Do not keep the cell. */
export type PickAnswer<Answer> = (cell: Buffer | undefined, at: number) => Answer

type Resolve<Answer> = (answer: Answer) => void
type Reject = (error: CassioError) => void

const NONE = -1

/**
 * Tracks running reads by token, a number that identifies a read to the store. A read that is
 * answered synchronously needs only its token. For other reads, the promise is kept here.
 */
export class PendingReads<Answer> implements ReadSink {
  private readonly resolves: (Resolve<Answer> | undefined)[] = []
  private readonly rejects: (Reject | undefined)[] = []
  private readonly free: number[] = []
  /** The token of the read that is being started; `NONE` once that read is answered. */
  private current = NONE
  private currentAnswer: Answer | undefined
  private currentError: CassioError | undefined
  private newResolve: Resolve<Answer> | undefined
  private newReject: Reject | undefined

  constructor(
    private readonly clock: Clock,
    private readonly pick: PickAnswer<Answer>,
  ) {}

  /** Returns the token for the next read. Call `promise` or `takeAnswer` after the read. */
  begin(): number {
    const token = this.free.pop() ?? this.addToken()
    this.current = token
    return token
  }

  /** Returns the promise for a read. Call it right after the store's `read`. */
  promise(token: number): Promise<Answer> {
    if (this.current === NONE) {
      this.free.push(token)
      return this.currentError === undefined
        ? Promise.resolve(this.takeCurrent())
        : Promise.reject(this.takeError())
    }
    this.current = NONE
    const promise = new Promise<Answer>(this.takeFunctions)
    this.resolves[token] = this.newResolve
    this.rejects[token] = this.newReject
    return promise
  }

  /** Returns the result of a read, or throws its error. Call it after the store's `readSync`. */
  takeAnswer(token: number): Answer {
    invariant(this.current === NONE, 'a synchronous read is answered before it returns')
    this.free.push(token)
    if (this.currentError !== undefined) throw this.takeError()
    return this.takeCurrent()
  }

  onRead(token: number, cell: Buffer | undefined, at: number): void {
    const isThere = cell !== undefined && isLive(cell, at, this.clock)
    const answer = this.pick(isThere ? cell : undefined, at)
    if (token === this.current) {
      this.current = NONE
      this.currentAnswer = answer
      return
    }
    const resolve = this.resolves[token]!
    this.release(token)
    resolve(answer)
  }

  onReadFailed(token: number, error: CassioError): void {
    if (token === this.current) {
      this.current = NONE
      this.currentError = error
      return
    }
    const reject = this.rejects[token]!
    this.release(token)
    reject(error)
  }

  private takeCurrent(): Answer {
    const answer = this.currentAnswer as Answer
    this.currentAnswer = undefined
    return answer
  }

  private takeError(): CassioError {
    const error = this.currentError!
    this.currentError = undefined
    return error
  }

  private release(token: number): void {
    this.resolves[token] = undefined
    this.rejects[token] = undefined
    this.free.push(token)
  }

  private addToken(): number {
    this.rejects.push(undefined)
    return this.resolves.push(undefined) - 1
  }

  private readonly takeFunctions = (resolve: (answer: Answer) => void, reject: Reject): void => {
    this.newResolve = resolve
    this.newReject = reject
  }
}

/** Whether a cell has a value now: it is neither a tombstone nor expired. */
export function isLive(cell: Buffer, at: number, clock: Clock): boolean {
  const flags = cellFlags(cell, at)
  if ((flags & (CellFlag.tombstone | CellFlag.expires)) === 0) return true
  return (flags & CellFlag.tombstone) === 0 && !isExpired(cell, at, clock.wallMs())
}

/** A copy of the cell's value, which the caller owns. */
export function copyOfValue(cell: Buffer, at: number): Buffer {
  const from = at + CELL_HEADER_BYTES + cellKeyLength(cell, at)
  return copyOfRange(cell, from, at + cellSize(cell, at) - cellRecordBytes(cell, at))
}
