import { processClock } from '@cassiopeia/env'
import { asUnknown, CassioError, ERROR_CODES } from '@cassiopeia/protocol'
import { type CheckpointFile, ProgressMeter } from '@cassiopeia/transfer'
import { toCassioError } from '../../output/error'
import { renderFileProgress, renderRows, renderTransfer } from '../../output/transfer'
import type { VerbCall } from '../verb'

/** With --json, progress is written to standard error at this interval. */
const JSON_PROGRESS_EVERY_MS = 10_000

/** Shows the progress of a file transfer. `totalBytes` is undefined if the size is unknown. */
export class FileProgress {
  private readonly meter: ProgressMeter

  constructor(
    { isWatched, showProgress }: VerbCall,
    private readonly totalBytes: number | undefined,
  ) {
    this.meter = new ProgressMeter(processClock.nowMs, (...progress) => {
      if (isWatched) showProgress(renderFileProgress(...progress))
    })
  }

  get elapsedMs(): number {
    return this.meter.elapsedMs
  }

  update(bytes: number): void {
    const { totalBytes } = this
    // The meter computes its rate from `keys`, so the bytes are passed as keys too.
    this.meter.update(() => ({ keys: bytes, bytes, share: totalBytes && bytes / totalBytes }))
  }
}

/** Returns a signal that aborts when the user interrupts, or after --timeout-ms. */
export function transferSignal({ request }: VerbCall): AbortSignal {
  const { signal, timeoutMs } = request
  return timeoutMs === undefined
    ? signal
    : AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)])
}

/** Returns a meter that shows the progress of a transfer of keys. */
export function meterOf({ isWatched, showProgress }: VerbCall): ProgressMeter {
  return new ProgressMeter(processClock.nowMs, (...progress) => {
    if (isWatched) showProgress(renderTransfer(...progress))
  })
}

/** Returns a meter that shows the progress of a transfer of rows. */
export function rowMeterOf(call: VerbCall): ProgressMeter {
  let notedMs = processClock.nowMs()
  return new ProgressMeter(processClock.nowMs, (progress, rate, leftMs) => {
    call.showProgress(renderTransfer(progress, rate, leftMs, renderRows))
    if (!call.input.flag('json') || processClock.nowMs() - notedMs < JSON_PROGRESS_EVERY_MS) return
    notedMs = processClock.nowMs()
    call.note('', { rows: progress.keys, bytes: progress.bytes, share: progress.share })
  })
}

/**
 * Tells the user how to continue an interrupted transfer, and returns the error to throw.
 *
 * @param done Describes the progress so far; undefined if the transfer cannot be resumed.
 */
export function interrupted(
  { note }: VerbCall,
  done: string | undefined,
  message: string = done === undefined
    ? 'interrupted'
    : `interrupted: ${done}; to continue, repeat the command with --resume`,
): CassioError {
  note(message)
  return new CassioError('CASSIO_ABORTED', message)
}

/** Extends an error with how much was imported, and advice on how to continue. */
export function explainPartial(
  cause: unknown,
  imported: string,
  state: CheckpointFile | undefined,
): CassioError {
  const error = toCassioError(cause)
  const message = `${error.message}; ${imported} were already imported`
  const next = state?.canResume ? 'Then continue with --resume.' : ''
  const hasDefaultAdvice = error.advice === ERROR_CODES.CASSIO_INVALID
  const advice = [hasDefaultAdvice ? 'Correct the file.' : error.advice, next].join(' ').trim()
  return asUnknown(error, { message, advice })
}
