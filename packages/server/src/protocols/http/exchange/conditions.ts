import type { HttpRequest } from '@cassiopeia/env'
import { parseStamp, type SerialCondition, stampText } from '@cassiopeia/protocol'
import { INVALID } from './parameters'
import { HttpProblem } from './problem'

/** ETags, and the conditional headers If-Match and If-None-Match. Pure. */

/** How a value is sent: as it is stored ('own'), or converted to JSON or MessagePack. */
export type ValueForm = 'own' | 'json' | 'packed'

/**
 * An ETag is the value's stamp (its version), with leading zeros that depend on the form. Different
 * bodies need different ETags, but in a condition all three ETags mean the same version.
 * `parseStamp` ignores leading zeros in all releases, so all nodes accept these ETags.
 */
const ZEROS: Readonly<Record<ValueForm, string>> = Object.freeze({
  own: '',
  json: '0',
  packed: '00',
})

export function etagOf(name: string, form: ValueForm = 'own'): string {
  return `"${ZEROS[form]}${name}"`
}

/** Whether the client already has this answer: the condition `If-None-Match` of a read. */
export function isNotModified(ifNoneMatch: string | undefined, etag: string): boolean {
  return ifNoneMatch !== undefined && listsAny(ifNoneMatch.replaceAll('W/"', '"'), [etag])
}

/**
 * Checks `If-Match`: whether a resource is the version that the client means. A weak ETag does not
 * identify a version.
 * @param etags All ETags of the version.
 * @throws HttpProblem 412.
 */
export function checkIfMatch(
  ifMatch: string | undefined,
  etags: readonly string[],
  message: string,
): void {
  if (ifMatch === undefined || listsAny(ifMatch, etags)) return
  const advice = /(^|,)\s*W\/"/.test(ifMatch) ? { advice: WEAK } : {}
  throw new HttpProblem(412, message, { ETag: etags[0]! }, advice)
}

/** Returns all ETags of a version of a key. */
export function etagsOf(stamp: string): readonly string[] {
  return [etagOf(stamp), etagOf(stamp, 'json'), etagOf(stamp, 'packed')]
}

function listsAny(header: string, etags: readonly string[]): boolean {
  if (header.trim() === '*') return true
  return header.split(',').some((each) => etags.includes(each.trim()))
}

/**
 * Parses the condition of a write: `If-Match: "STAMP"`, `If-Match: *` or `If-None-Match: *`.
 * @returns undefined if there is none.
 * @throws HttpProblem 400, 412.
 */
export function conditionOf(
  ifMatch: string | undefined,
  ifNoneMatch: string | undefined,
): SerialCondition | undefined {
  if (ifMatch !== undefined && ifNoneMatch !== undefined) {
    throw badRequest('give If-Match or If-None-Match, not both')
  }
  if (ifNoneMatch !== undefined) {
    if (ifNoneMatch.trim() === '*') return { isThere: false }
    throw badRequest(
      'for writes, If-None-Match must be *, which means that the key has no value yet',
    )
  }
  if (ifMatch === undefined) return undefined
  if (ifMatch.trim() === '*') return { isThere: true }
  const etags = ifMatch.split(',').map((each) => each.trim())
  const malformed = etags.find((each) => !/^(W\/)?"[^"]*"$/.test(each))
  if (malformed !== undefined) {
    throw badRequest(`If-Match must be * or an ETag in quotes, not ${JSON.stringify(malformed)}`)
  }
  const stamps = new Set(etags.flatMap(stampsIn))
  if (stamps.size > 1) throw badRequest('for writes, If-Match must have only one ETag')
  const [stamp] = stamps
  if (stamp !== undefined) return { stamp }
  const isWeak = etags.some((each) => each.startsWith('W/'))
  const message = isWeak ? 'a weak ETag does not identify a version' : 'the key never had this ETag'
  throw new HttpProblem(412, message, {}, isWeak ? { advice: WEAK } : {})
}

/**
 * Parses the condition of a change to a key whose path has no ETag, so that only `*` has a meaning.
 * @returns whether the key must have a value; undefined if it does not matter.
 * @throws HttpProblem 400.
 */
export function wantedPresence(headers: HttpRequest['headers']): boolean | undefined {
  const star = (header: string | undefined) => (header?.trim() === '*' ? '*' : undefined)
  return conditionOf(star(headers['if-match']), star(headers['if-none-match']))?.isThere
}

/** @throws HttpProblem 412 if the key does not meet the result of `wantedPresence`. */
export function checkPresence(wanted: boolean | undefined, isThere: boolean): void {
  if (wanted === !isThere) throw new HttpProblem(412, `the key has ${isThere ? 'a' : 'no'} value`)
}

/** Returns an empty list if the ETag is not a version of a key. */
function stampsIn(etag: string): readonly string[] {
  try {
    return [stampText(parseStamp(/^"([^"]+)"$/.exec(etag)?.[1] ?? ''), 0)]
  } catch {
    return []
  }
}

/** The advice after a weak ETag. Proxies that compress answers make ETags weak. */
const WEAK = 'Send the ETag without W/.'

function badRequest(message: string): HttpProblem {
  return new HttpProblem(400, message, {}, INVALID)
}
