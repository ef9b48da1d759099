import { readFileSync } from 'node:fs'
import { IS_WINDOWS } from '../platform'

/** Descriptors reserved for tables, logs and threads. At most half of the limit is reserved. */
const OWN_FILES_MAX = 1_024

/**
 * How many connections this process can have without running out of descriptors for its files. That
 * matters because a store that cannot open its files must stop. Undefined if there is no limit.
 */
export function connectionsPossible(openFilesMax = readOpenFilesMax()): number | undefined {
  if (openFilesMax === undefined) return undefined
  return openFilesMax - Math.min(OWN_FILES_MAX, Math.ceil(openFilesMax / 2))
}

/** The soft limit, which Node.js itself raises to the hard limit when it starts. */
function readOpenFilesMax(): number | undefined {
  try {
    const limits = readFileSync('/proc/self/limits', 'utf8')
    return asNumber(/^Max open files\s+(\S+)/m.exec(limits)?.[1])
  } catch {
    return IS_WINDOWS ? undefined : askShell()
  }
}

/** Asks a shell for the limit. `process.report` has it too, but blocks on DNS for each socket. */
function askShell(): number | undefined {
  const { execFileSync } = require('node:child_process') as typeof import('node:child_process')
  try {
    return asNumber(execFileSync('/bin/sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }))
  } catch {
    // There is no shell, or this process may not start programs.
    return undefined
  }
}

/** Parses a limit. Returns undefined for the word 'unlimited'. */
function asNumber(limit: unknown): number | undefined {
  const number = Number(limit)
  return Number.isInteger(number) && number > 0 ? number : undefined
}
