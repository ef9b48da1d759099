import { type AccessAnswer, invalid } from '@cassiopeia/protocol'
import { renderValue } from '../output/value'
import type { VerbCall, VerbOutcome } from '../verbs/verb'

/** Helpers for the commands that change users, tokens and the TLS mode. */

/** Prints the outcome of a change, and names the members that have not confirmed it. */
export async function reportChange(
  { print, note }: VerbCall,
  text: string,
  answer: AccessAnswer,
): Promise<VerbOutcome> {
  await print(text, answer)
  if (answer.pending.length > 0) {
    note(
      `warning: not confirmed by ${answer.pending.join(', ')}. ` +
        'A member decides as before until it reaches the others again.',
    )
  }
  return 'found'
}

/**
 * Returns the first operand, which must be one of the verb's actions.
 * @throws CassioError CASSIO_INVALID
 */
export function parseAction({ input }: VerbCall): string | undefined {
  const [given] = input.operands
  const choices = input.verb.operands[0]!.choices!
  if (given === undefined || choices.includes(String(given))) return given?.toString()
  // A long operand may be a token, which must not appear in the error.
  const shown = given.length > 20 ? '' : ` ${renderValue(given)}`
  throw invalid(`${input.verb.name} has no action${shown}; it has ${choices.join(', ')}`)
}

/**
 * Refuses every given option that is not in `allowed`, the options of the chosen action.
 * @throws CassioError CASSIO_INVALID
 */
export function allowOptions({ input }: VerbCall, allowed: readonly string[]): void {
  const { verb, operands } = input
  const other = verb.options.find(({ name }) => input.flag(name) && !allowed.includes(name))
  if (other === undefined) return
  throw invalid(`${[verb.name, ...operands.slice(0, 1)].join(' ')} has no option --${other.name}`)
}
