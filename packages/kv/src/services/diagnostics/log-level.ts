import type { LogLevel, Ports, Timer } from '@cassiopeia/env'
import { CassioError, type LogLevelAnswer } from '@cassiopeia/protocol'
import { parseDurationMs } from './duration'

const LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']
/** How long a change of the log level lasts by default. */
const DURATION_MS = 600_000
/** The longest time that a change may last. If forgotten, it may fill a disk or hide warnings. */
const DURATION_MS_MAX = 24 * 3_600_000

/** Changes the level of the node's log for a time. A restart ends the change, too. */
export class TemporaryLogLevel {
  private change: { readonly timer: Timer; readonly endMs: number } | undefined

  constructor(private readonly ports: Pick<Ports, 'clock' | 'logger' | 'timers'>) {}

  /**
   * Serves the call `log-level`. A new level replaces the former one and its duration.
   * @throws CassioError CASSIO_INVALID; CASSIO_REFUSED if the logger has no level to change.
   */
  answer(params: unknown): LogLevelAnswer {
    const { level, durationMs = DURATION_MS } = (params ?? {}) as Readonly<Record<string, unknown>>
    const { clock, logger } = this.ports
    const control = logger.levelControl
    if (control === undefined) {
      const message = 'the program that runs this node gave it a logger whose level cannot be set'
      throw new CassioError('CASSIO_REFUSED', message, {
        advice: 'A logger from createLogger has one.',
      })
    }
    if (level === 'reset') this.close()
    else if (level !== undefined) this.set(parseLevel(level), durationMs)
    const leftMs = this.change && Math.max(0, Math.round(this.change.endMs - clock.monotonicMs()))
    return { level: control.level, usual: control.usual, leftMs: leftMs ?? null }
  }

  /** Returns to the usual level. */
  close(): void {
    if (this.change === undefined) return
    this.change.timer.cancel()
    this.change = undefined
    this.switchTo(this.ports.logger.levelControl!.usual, {})
  }

  private set(level: LogLevel, duration: unknown): void {
    const durationMs = parseDurationMs(duration, 'a log level', DURATION_MS_MAX)
    const { clock, timers } = this.ports
    this.change?.timer.cancel()
    const timer = timers.after(durationMs, () => this.close())
    this.change = { timer, endMs: clock.monotonicMs() + durationMs }
    this.switchTo(level, { seconds: Math.round(durationMs / 1_000) })
  }

  private switchTo(level: LogLevel, fields: { readonly seconds?: number }): void {
    const { logger } = this.ports
    const control = logger.levelControl!
    const from = control.level
    // This log line explains why other lines appear or are missing, so it is always written.
    control.level = 'info'
    logger.info('log level changed', { from, to: level, ...fields })
    control.level = level
  }
}

function parseLevel(given: unknown): LogLevel {
  const level = LEVELS.find((each) => each === given)
  if (level !== undefined) return level
  throw new CassioError('CASSIO_INVALID', `a log level is one of ${LEVELS.join(', ')} and reset`)
}
