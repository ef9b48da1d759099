import { processClock } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { ProgressMeter } from '@cassiopeia/transfer'
import { renderFileProgress, renderTransfer } from '../../output/transfer'
import type { VerbCall } from '../verb'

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
