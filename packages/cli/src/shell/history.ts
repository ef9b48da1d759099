import { appendFileSync, chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { PRIVATE_FILE } from '@cassiopeia/env'
import { TOKEN_PREFIX } from '@cassiopeia/protocol'

const LINES_MAX = 1_000
/** Longer lines are not kept, such as one with a pasted file. */
const LINE_LENGTH_MAX = 4_096

/**
 * Lines typed in earlier shells, one per line of a file. Each line is appended when it is typed, so
 * that shells that run side by side do not overwrite each other's. If the file cannot be read or
 * written, the shell works without a history.
 */
export class History {
  constructor(private readonly path: string | undefined) {}

  /** Newest first, as readline expects them. */
  load(): string[] {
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

  add(line: string): void {
    if (this.path === undefined || line.trim() === '' || line.length > LINE_LENGTH_MAX) return
    // A token is a credential.
    if (line.includes(TOKEN_PREFIX)) return
    try {
      appendFileSync(this.path, `${line}\n`, { mode: PRIVATE_FILE })
    } catch {
      // The shell must still work with a full disk or a read-only home directory.
    }
  }
}

export const HISTORY_LINES_MAX = LINES_MAX

/** CASSIO_HISTORY names another file. If it is `off` or empty, no history is kept. */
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
