import { parseDuration } from '../output/units'

/** The default `--kill-after` of `cassio service`. Other commands default to `never`. */
export const SERVICE_KILL_AFTER = '30s'

/** Defines `--kill-after`, which all commands that run a program have. */
export function killAfterFlag(byDefault = 'never'): {
  name: string
  value: string
  summary: string
} {
  const summary = `kill COMMAND if it still runs this long after a signal, or never (default ${byDefault})`
  return { name: 'kill-after', value: 'DURATION', summary }
}

/** @returns Infinity for `never`. @throws RangeError that says what was expected. */
export function parseKillAfter(text: string): number {
  return text === 'never' ? Number.POSITIVE_INFINITY : parseDuration(text, 0)
}

export const KILLED_MESSAGE = 'the program has not ended in time, and is killed; see --kill-after'
