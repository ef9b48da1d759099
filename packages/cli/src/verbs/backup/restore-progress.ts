import type { RestoreOptions } from '@cassiopeia/backup'
import { processClock } from '@cassiopeia/env'
import { ProgressMeter } from '@cassiopeia/transfer'
import { renderTransfer } from '../../output/transfer'
import type { VerbCall } from '../verb'

const POLL_MS = 250
/** The interval between progress lines when there is no terminal, as in a job. */
const LOG_EVERY_MS = 30_000

type Pass = Parameters<NonNullable<RestoreOptions['onPass']>>

/** Shows the progress of a restore. It runs in passes, each of which compares or writes data. */
export class RestoreProgress {
  hasWritten = false
  private readonly startedMs = processClock.nowMs()
  private timer: NodeJS.Timeout | undefined

  constructor(private readonly call: VerbCall) {}

  get elapsedMs(): number {
    return processClock.nowMs() - this.startedMs
  }

  follow(kind: Pass[0], pass: Pass[1]): void {
    const { isWatched, showProgress, note } = this.call
    this.stop()
    this.hasWritten ||= kind === 'write'
    const doing = kind === 'write' ? 'restoring' : 'comparing'
    const meter = new ProgressMeter(processClock.nowMs, (progress, ...pace) => {
      const text = `${doing} ${renderTransfer(progress, ...pace)}`
      if (isWatched) showProgress(text)
      else note(text, { pass: kind, ...progress })
    })
    const read = () => {
      const { keys, bytes } = pass.changes
      const count = keys.added + keys.changed + keys.deleted + keys.unchanged
      return { keys: count, bytes, share: pass.progress.done }
    }
    this.timer = setInterval(() => meter.update(read), isWatched ? POLL_MS : LOG_EVERY_MS)
  }

  stop(): void {
    clearInterval(this.timer)
  }
}
