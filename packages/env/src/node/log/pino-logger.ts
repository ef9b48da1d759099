import pino from 'pino'
import type { LevelControl, LogFields, Logger, LogLevel } from '../../ports/logger'
import { type LogBounds, LogFile } from './log-file'
import { nonBlockingStandardError, UnreadOutput } from './unread-output'

/** Accepts whole lines, including the line break. */
export interface LineOutput {
  write(line: string): void
}

export interface LoggerOptions {
  /** Lines below this level are dropped. Default 'info'. */
  readonly level?: LogLevel
  /**
   * 'stderr'; the path of a file to append to, which is created with its folders; or an object that
   * gets the lines. Default 'stderr'.
   */
  readonly destination?: string | LineOutput
  /** Converts each line of JSON to the text that is written, for output that people read. */
  readonly render?: (json: string) => string
}

/**
 * A logger that writes lines of JSON synchronously: nothing logs on a hot path, and the last line
 * before a crash is the most important one. A line that cannot be written is lost without an error,
 * and the process never waits for the reader of standard error.
 */
export function createLogger(options: LoggerOptions = {}): Logger {
  const { level = 'info' } = options
  return new PinoLogger(
    pino(
      {
        level,
        base: { pid: process.pid },
        timestamp: pino.stdTimeFunctions.isoTime,
        formatters: { level: (label) => ({ level: label }) },
        serializers: { error: pino.stdSerializers.err, cause: pino.stdSerializers.err },
        messageKey: 'event',
      },
      logOutput(options),
    ),
  )
}

/** Returns the output of a logger with these options. It takes lines of JSON. */
export function logOutput(options: LoggerOptions): LineOutput {
  const { destination = 'stderr', render = (json) => json } = options
  const output = outputAt(destination, render)
  return { write: (json) => output.write(render(json)) }
}

function outputAt(destination: string | LineOutput, render: (json: string) => string): LineOutput {
  if (typeof destination !== 'string') return destination
  return destination === 'stderr' ? standardError(render) : new LogFile(destination, UNBOUNDED)
}

/** No limits: the user manages the size of the file. */
const UNBOUNDED: LogBounds = Object.freeze({ bytesMax: Number.POSITIVE_INFINITY, partsMax: 0 })

function standardError(render: (json: string) => string): LineOutput {
  return new UnreadOutput(nonBlockingStandardError(), (dropped) => {
    const time = new Date().toISOString()
    const event = 'lines were dropped: nobody has read them'
    return render(`${JSON.stringify({ level: 'warn', time, pid: process.pid, dropped, event })}\n`)
  })
}

class PinoLogger implements Logger {
  readonly levelControl: LevelControl

  constructor(private readonly pino: pino.Logger) {
    this.levelControl = {
      usual: pino.level as LogLevel,
      get level() {
        return pino.level as LogLevel
      },
      set level(level) {
        pino.level = level
      },
    }
  }

  debug(event: string, fields: LogFields = {}): void {
    this.pino.debug(fields, event)
  }

  info(event: string, fields: LogFields = {}): void {
    this.pino.info(fields, event)
  }

  warn(event: string, fields: LogFields = {}): void {
    this.pino.warn(fields, event)
  }

  error(event: string, fields: LogFields = {}): void {
    this.pino.error(fields, event)
  }

  child(fields: LogFields): Logger {
    return new PinoLogger(this.pino.child(fields))
  }
}
