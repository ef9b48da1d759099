import { createLogger, LogFile, type Logger, logOutput } from '@cassiopeia/env'
import { renderLogLine } from '../output/log-line'
import { plainStyle } from '../output/style'
import type { Io } from '../process/io'
import { LOG_FORMATS, LOG_LEVELS } from './node-flags'
import { configError } from './secret'

export interface LogFlags {
  readonly logLevel?: string
  readonly logFormat?: string
  readonly logFile?: string
}

export interface NodeLog {
  readonly logger: Logger
  /** Whether a user reads the log as text on the terminal. */
  readonly isWatched: boolean
  /**
   * Whether the log goes to a file, so that a user who started the node by hand does not see it.
   */
  readonly isElsewhere: boolean
  /**
   * How standard output announces that the node listens and that its cluster has formed. It is
   * 'none' if the log on the terminal already shows these events.
   */
  readonly announcements: 'json' | 'sentences' | 'none'
  /** Writes a line of JSON from a lane's log. */
  writeLine(json: string): void
  /** Reopens the log file, if there is one, and logs the outcome. Called on SIGHUP. */
  reopen(): void
}

/**
 * Opens the node's log: text for a user at a terminal, JSON for programs that collect it.
 *
 * @throws CassioError CASSIO_CONFIG; the system's error for a file that cannot be opened.
 */
export function openNodeLog(flags: LogFlags, io: Io): NodeLog {
  const level = oneOf(LOG_LEVELS, 'log-level', flags.logLevel ?? 'info')
  const format = oneOf(LOG_FORMATS, 'log-format', flags.logFormat ?? 'auto')
  const file = flags.logFile === undefined ? undefined : new LogFile(flags.logFile)
  const isOnTerminal = file === undefined && io.errors.isTTY === true
  const isText = format === 'text' || (format === 'auto' && isOnTerminal)
  const style = file === undefined ? io.errorStyle : plainStyle
  const destination = logOutput({
    ...(file === undefined ? {} : { destination: file }),
    ...(isText ? { render: (json: string) => `${renderLogLine(json, style)}\n` } : {}),
  })
  const logger = createLogger({ level, destination })
  const isWatched = isText && isOnTerminal
  const logShowsAnnouncements = isWatched && (level === 'info' || level === 'debug')
  // Programs that start nodes read the announcements from a pipe.
  const isForProgram = io.output.isTTY !== true || format === 'json'
  return {
    logger,
    isWatched,
    // False with an IPC channel, through which the parent process gets errors as messages.
    isElsewhere: file !== undefined && process.send === undefined,
    announcements: isForProgram ? 'json' : logShowsAnnouncements ? 'none' : 'sentences',
    writeLine: (json) => destination.write(json),
    reopen: () => reopen(file, logger),
  }
}

function reopen(file: LogFile | undefined, logger: Logger): void {
  if (file === undefined) {
    logger.info('SIGHUP: there is no log file to open anew')
    return
  }
  try {
    file.reopen()
    logger.info('SIGHUP: the log file was opened anew')
  } catch (error) {
    logger.error('SIGHUP: the log file cannot be opened anew, the earlier one is kept', {
      error,
    })
  }
}

export function oneOf<Choice extends string>(
  choices: readonly Choice[],
  flag: string,
  text: string,
): Choice {
  const choice = choices.find((each) => each === text)
  if (choice !== undefined) return choice
  throw configError(`--${flag} must be one of ${choices.join(', ')}, not ${JSON.stringify(text)}`)
}
