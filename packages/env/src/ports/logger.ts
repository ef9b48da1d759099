export type LogFields = Readonly<Record<string, unknown>>

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent'

/** Changes the level of a logger that is already in use. */
export interface LevelControl {
  /** The level with which the logger was made. */
  readonly usual: LogLevel
  /** Lines below this level are dropped. */
  level: LogLevel
}

/** Writes structured log lines: an event as text, and fields for programs. Not for hot paths. */
export interface Logger {
  debug(event: string, fields?: LogFields): void
  info(event: string, fields?: LogFields): void
  warn(event: string, fields?: LogFields): void
  error(event: string, fields?: LogFields): void
  /** A logger that adds `fields` to each of its lines. */
  child(fields: LogFields): Logger
  /** Absent if the level cannot be changed. */
  readonly levelControl?: LevelControl
}

/** Discards all lines. For tests, and for programs that want no log. */
export const silentLogger: Logger = Object.freeze({
  debug() {},
  info() {},
  warn() {},
  error() {},
  child: () => silentLogger,
})
