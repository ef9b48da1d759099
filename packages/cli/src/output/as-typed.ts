/** Matches `cassio` where a message suggests a command to type, but not in other mentions. */
const COMMAND = /(?<=[:;,|] |with |then )cassio (?=[a-z])/g

/**
 * Replaces `cassio` in suggested commands with `typed`, so that the commands can be pasted. Pure.
 *
 * @param typed How the user invoked this program. See `typedAs`.
 */
export function asTyped(message: string, typed: string): string {
  return message.replaceAll(COMMAND, () => `${typed} `)
}

/** Returns how the user invoked this program: `npx cassio` or `cassio`. Pure. */
export function typedAs(environment: Readonly<Record<string, string | undefined>>): string {
  const { npm_lifecycle_event: event, npm_lifecycle_script: script } = environment
  const isByNpx = event === 'npx' && /^['"]?cassio\b/.test(script ?? '')
  return isByNpx ? 'npx cassio' : 'cassio'
}
