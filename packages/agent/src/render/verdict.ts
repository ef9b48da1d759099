import { isObject, KEY_KINDS } from '@cassiopeia/protocol'
import { isHostName } from '../catalog/records'
import { type Data, partsOf } from './data'
import { newTraits, traitsOf } from './traits'

/** A host's report that changed values broke its program. Other hosts do not render the values. */
export interface Verdict {
  readonly host: string
  /** The fingerprint of the template. Another template may cope with the same values. */
  readonly template: string
  readonly changes: readonly (readonly [key: string, version: string])[]
  readonly reason: string
}

export const RENDERS_PREFIX: string = KEY_KINDS.render.prefix

/** Stand-in versions for a missing key, and for a trait (an instance's tags or meta data). */
const ABSENT = 'absent'
const PRESENT = 'present'

/** Keeps a verdict small. Dropping keys is safe: a verdict with fewer keys blocks no less data. */
export const VERDICT_KEYS_MAX = 64

export function parseVerdict(value: unknown): Verdict | undefined {
  if (!isObject(value)) return undefined
  const { host, template, changes, reason } = value
  const isPair = (each: unknown) =>
    Array.isArray(each) && each.length === 2 && each.every((part) => typeof part === 'string')
  const isValid =
    isHostName(host) &&
    typeof template === 'string' &&
    typeof reason === 'string' &&
    Array.isArray(changes) &&
    changes.every(isPair)
  return isValid ? { host, template, changes, reason } : undefined
}

/** Returns the keys and traits that differ from `good`, except for instances that come or go. */
export function valueChanges(data: Data, good: Data): Map<string, string> {
  const changes = new Map<string, string>()
  for (const [source, reading] of data) {
    const isService = partsOf(source)[0] === 'service'
    const before = new Map(good.get(source)?.versions)
    for (const [key, version] of reading.versions) {
      const isHealthChange = isService && !before.has(key)
      if (!isHealthChange && before.get(key) !== version) changes.set(key, version)
      before.delete(key)
    }
    for (const trait of newTraits(reading, good.get(source))) changes.set(trait, PRESENT)
    if (!isService) for (const key of before.keys()) changes.set(key, ABSENT)
  }
  return changes
}

/**
 * Finds a verdict that blocks `data`: all the verdict's changes are in `data`, and at least one of
 * them is not yet in `good`, the data of the last file that worked.
 *
 * A hash of all data would not do: the next change of a server's health would alter the hash, and
 * unblock the bad value. Nor is one matching key enough: once the bad key is fixed, the other
 * changes must be rendered.
 */
export function findVerdict(
  verdicts: readonly Verdict[],
  data: Data,
  good: Data,
): Verdict | undefined {
  if (verdicts.length === 0) return undefined
  const versions = new Map([...data.values()].flatMap((reading) => reading.versions))
  for (const reading of data.values()) {
    for (const trait of traitsOf(reading)) versions.set(trait, PRESENT)
  }
  const pending = valueChanges(data, good)
  return verdicts.find(
    ({ changes }) =>
      changes.every(([key, version]) => (versions.get(key) ?? ABSENT) === version) &&
      changes.some(([key]) => pending.has(key)),
  )
}
