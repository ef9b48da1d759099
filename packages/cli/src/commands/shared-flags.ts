import type { VerbFlags } from './verb'

export interface SortedFlags {
  readonly ofVerb: VerbFlags
  readonly ofLogin: VerbFlags
}

/**
 * Three verbs have options with the names of login flags. This decides whether such a flag belongs
 * to the verb or to the login. Variables always belong to the login. Pure.
 */
export function sortSharedFlags(
  verb: string,
  [first = '', second]: readonly string[],
  flags: VerbFlags,
  environment: Readonly<Record<string, string | undefined>>,
): SortedFlags {
  const { user, passwordFile, tokenFile } = flags
  const hasUser = (user ?? environment.CASSIO_USER) !== undefined
  const withoutPassword = { ...flags, passwordFile: undefined }
  if (verb === 'import') {
    // The password is that of the Redis to copy from.
    const isOfSource = !hasUser || /^rediss?:/i.test(first)
    return isOfSource
      ? { ofVerb: flags, ofLogin: withoutPassword }
      : { ofVerb: withoutPassword, ofLogin: flags }
  }
  if (verb === 'users' && !hasUser && passwordFile !== undefined && !('newPasswordFile' in flags)) {
    const ofVerb = { ...flags, newPasswordFile: passwordFile }
    return { ofVerb, ofLogin: withoutPassword }
  }
  if (verb !== 'token') return { ofVerb: flags, ofLogin: flags }
  const ofLogin = { ...flags, tokenFile: undefined }
  if (passwordFile === undefined) {
    return { ofVerb: flags, ofLogin: { ...ofLogin, user: undefined, subject: user } }
  }
  const namesToken = (second ?? tokenFile) !== undefined
  return { ofVerb: namesToken ? { ...flags, user: undefined } : flags, ofLogin }
}
