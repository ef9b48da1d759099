import { findVerb } from '../verbs'
import { optionsOf } from '../verbs/verb'
import { BUILTINS, wordsOfShell } from './builtins'

/** The result that readline expects: possible words, and the part of the line that they replace. */
export type Completion = [candidates: string[], replaced: string]

/**
 * Completes the last word of `line`: a verb (a command such as `get`), an option, or a value from a
 * fixed list of choices. Keys are not completed. Pure.
 * @param keyspaces The names of the cluster's keyspaces.
 */
export function complete(line: string, keyspaces: readonly string[] = []): Completion {
  const words = line.trimStart().split(/[ \t]+/)
  const typed = words.at(-1)!
  const candidates = candidatesFor(words.slice(0, -1), typed, keyspaces)
  return [candidates.filter((each) => startsWith(each, typed)).map((each) => `${each} `), typed]
}

function candidatesFor(
  before: readonly string[],
  typed: string,
  keyspaces: readonly string[],
): readonly string[] {
  if (before.length === 0) return wordsOfShell()
  const name = before[0]!.toLowerCase()
  const builtin = BUILTINS.find((each) => each.name === name)
  if (builtin !== undefined && before.length === 1) return builtin.choices(keyspaces)
  const verb = findVerb(name)
  if (verb === undefined) return []
  const options = optionsOf(verb)
  const last = before.at(-1)!
  const awaited = options.find(
    (option) => option.value !== undefined && last === `--${option.name}`,
  )
  if (awaited?.name === 'keyspace') return keyspaces
  if (awaited !== undefined) return awaited.choices ?? []
  if (!typed.startsWith('-')) return verb.operands[before.length - 1]?.choices ?? []
  // Options that are already on the line are left out.
  return options.map((option) => `--${option.name}`).filter((each) => !before.includes(each))
}

/** Ignores case, as consistency levels such as QUORUM may be typed in lower case. */
function startsWith(candidate: string, typed: string): boolean {
  return candidate.toLowerCase().startsWith(typed.toLowerCase())
}
