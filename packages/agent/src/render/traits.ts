import { type Service, serviceKey } from '../catalog/records'
import { type Data, fingerprint, partsOf, type Reading, type TraitField } from './data'

/**
 * A *trait* is the tags, or the meta data, of a service's instance. A trait is *proven* if an
 * instance of the same service has had it in a rendered file that was installed successfully. Pure.
 *
 * A new instance is normally added to the file immediately. But if the template reads an unproven
 * trait of the instance, the change is delayed like any new value. It can also be blocked by a
 * `Verdict`: a host's report that the change broke its program. The verdict names the trait, not
 * the instance, so it also blocks later instances with that trait, such as those of the same
 * release.
 */

export const TRAIT_FIELDS: readonly TraitField[] = ['tags', 'meta']
/** Traits of departed instances stay proven, up to this many, so a return is not delayed. */
const FORMER_TRAITS_MAX = 1_024
/** The name of a trait (see `traitOf`) shows this many characters of its tags or meta data. */
const SHOWN_CHARACTERS = 40

/** Returns the names of the instances' traits in `fields`, by default those the template read. */
export function traitsOf({ value, traitsRead = [] }: Reading, fields = traitsRead): string[] {
  return fields.flatMap((field) => (value as Service[]).map((each) => traitOf(each, field)))
}

/** The traits that the template has read, and that `good` (the installed data) does not prove. */
export function newTraits(reading: Reading, good: Reading | undefined): string[] {
  if (reading.traitsRead === undefined) return []
  const proven = provenBy(good, reading.traitsRead)
  return traitsOf(reading).filter((trait) => !proven.has(trait))
}

/** Leaves out the instances that have an unproven trait in one of `fields`. */
export function withoutNewTraits(
  reading: Reading,
  good: Reading | undefined,
  fields: readonly TraitField[],
): Reading {
  if (fields.length === 0) return reading
  const proven = provenBy(good, fields)
  const isProven = (each: Service) => fields.every((field) => proven.has(traitOf(each, field)))
  const value = (reading.value as Service[]).filter(isProven)
  const keys = new Set(value.map(serviceKey))
  return { ...reading, value, versions: reading.versions.filter(([key]) => keys.has(key)) }
}

/** Returns `data` plus the traits of departed instances. `good` is the last installed data. */
export function withFormerTraits(data: Data, good: Data): Data {
  const remembering = new Map(data)
  for (const [source, reading] of data) {
    const old = good.get(source)
    if (old === undefined || partsOf(source)[0] !== 'service') continue
    const present = new Set(traitsOf(reading))
    const all = new Set([...(old.formerTraits ?? []), ...traitsOf(old)])
    const formerTraits = [...all].filter((each) => !present.has(each)).slice(-FORMER_TRAITS_MAX)
    if (formerTraits.length > 0) remembering.set(source, { ...reading, formerTraits })
  }
  return remembering
}

/** Copies the instances. Each copy calls `onRead` when a template reads one of its traits. */
export function reportingTraits(
  instances: readonly Service[],
  onRead: (field: TraitField) => void,
): Service[] {
  return instances.map((each) => ({
    ...each,
    get tags() {
      onRead('tags')
      return each.tags
    },
    get meta() {
      onRead('meta')
      return each.meta
    },
  }))
}

function provenBy(good: Reading | undefined, fields: readonly TraitField[]): Set<string> {
  return new Set(good && [...traitsOf(good, fields), ...(good.formerTraits ?? [])])
}

/** Names a trait. The name is partly readable, because messages about verdicts show it. */
function traitOf(instance: Service, field: TraitField): string {
  const { name, tags, meta } = instance
  const items = field === 'tags' ? tags : Object.entries(meta).map((pair) => pair.join('='))
  const shown = items
    .join()
    .slice(0, SHOWN_CHARACTERS)
    .replace(/\p{Cs}/gu, '')
  return `${field} of ${name}: ${shown} #${fingerprint(JSON.stringify(instance[field]))}`
}
