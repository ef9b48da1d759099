import { appendFileSync, chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { PRIVATE_FILE } from '@cassiopeia/env'
import { mayHaveCqlPassword, TOKEN_PREFIX } from '@cassiopeia/protocol'

const LINES_MAX = 1_000
/** Longer lines, such as a pasted file, are not saved. */
const LINE_LENGTH_MAX = 4_096
/** A URL with a password, or the login command of redis-cli or cqlsh, typed out of habit. */
const LOGIN = /:\/\/[^\s:/]*:\S*@|^\s*(auth|login)\s/i

/**
 * The shell's history file. Each line is appended as soon as it is typed, so that concurrent shells
 * do not overwrite each other's lines. If the file cannot be read or written, the shell works
 * without a history.
 */
export class History {
  /** The list that readline got from `load`. It adds each typed line at the front. */
  private recalled: string[] = []

  constructor(private readonly path: string | undefined) {}

  /** Returns the lines newest first, as readline expects. */
  load(): string[] {
    this.recalled = this.read()
    return this.recalled
  }

  private read(): string[] {
    if (this.path === undefined) return []
    try {
      const lines = readFileSync(this.path, 'utf8').split('\n').filter(Boolean)
      // The file may have been created with wider permissions.
      chmodSync(this.path, PRIVATE_FILE)
      const kept = lines.slice(-LINES_MAX)
      if (lines.length > 2 * LINES_MAX) {
        writeFileSync(this.path, `${kept.join('\n')}\n`, { mode: PRIVATE_FILE })
      }
      return kept.reverse()
    } catch {
      return []
    }
  }

  /** @param hasPassword Such a line is not saved, and the arrow keys do not bring it back. */
  add(line: string, hasPassword: boolean = mayHaveCqlPassword(line)): void {
    if (hasPassword) {
      if (this.recalled[0] === line) this.recalled.shift()
      return
    }
    if (this.path === undefined || line.trim() === '' || line.length > LINE_LENGTH_MAX) return
    // A line with a credential is never saved.
    if (line.includes(TOKEN_PREFIX) || LOGIN.test(line)) return
    try {
      appendFileSync(this.path, `${line}\n`, { mode: PRIVATE_FILE })
    } catch {
      // The shell must still work with a full disk or a read-only home directory.
    }
  }
}

export const HISTORY_LINES_MAX = LINES_MAX

/** Returns the history file's path. CASSIO_HISTORY overrides it; `off` or '' means no file. */
export function historyPath(
  environment: Readonly<Record<string, string | undefined>>,
): string | undefined {
  const chosen = environment.CASSIO_HISTORY
  if (chosen === undefined) return historyAtHome()
  return chosen === '' || chosen === 'off' ? undefined : chosen
}

/** Undefined for a user without a home directory, as is common in containers. */
function historyAtHome(): string | undefined {
  try {
    return join(homedir(), '.cassio_history')
  } catch {
    return undefined
  }
}
