import { isUtf8 } from 'node:buffer'
import { shortTextHash } from '@cassiopeia/protocol'
import { type Service, serviceKey } from '../catalog/records'

/**
 * The data that a template has read, and how it differs from the data of the last *good* file. A
 * good file is one that was installed successfully. Pure.
 *
 * In a *health change*, an instance enters or leaves a service's list. Anything else is a *value
 * change*. Only value changes are delayed, so that they reach the hosts one by one. Only they can
 * be blocked by a *verdict*: one host's report that the change broke its program. The exception is
 * a new instance with unfamiliar tags or meta data: see `traits.ts`.
 */

/** Something that a template can read. 'names' is the list of all services. */
export type Source = `${'service' | 'key' | 'prefix' | 'host' | 'sql'}:${string}` | 'names:'

export type TraitField = 'tags' | 'meta'

/** What a template has read from one `Source`. */
export interface Reading {
  /** Plain JSON data; undefined if there is none. */
  readonly value?: unknown
  /** The keys that `value` was built from. A key's version is a text that changes with the key. */
  readonly versions: readonly (readonly [key: string, version: string])[]
  /** The fields of a service's instances that the template has read. See `traits.ts`. */
  readonly traitsRead?: readonly TraitField[]
  /** The tags and meta data that the service had in earlier good files, oldest first. */
  readonly formerTraits?: readonly string[]
}

export type Data = ReadonlyMap<Source, Reading>

export function partsOf(source: Source): [kind: string, name: string] {
  const colon = source.indexOf(':')
  return [source.slice(0, colon), source.slice(colon + 1)]
}

/**
 * Returns `good`, the reading of the last good file, updated with only the health changes in
 * `read()`. Health changes are never delayed. If they brought value changes along, the failure of
 * one instance would carry a possibly bad value to all hosts at the same time.
 */
export function withHealthOnly(source: Source, read: () => Reading, good?: Reading): Reading {
  if (good === undefined || source === 'names:') return read()
  if (partsOf(source)[0] !== 'service') return good
  const current = read()
  const known = new Map((good.value as Service[]).map((each) => [serviceKey(each), each]))
  const versions = new Map(good.versions)
  return {
    value: (current.value as Service[]).map((each) => {
      return { ...(known.get(serviceKey(each)) ?? each), status: each.status }
    }),
    versions: current.versions.map(([key, version]) => [key, versions.get(key) ?? version]),
  }
}

export interface Shrinkage {
  readonly source: Source
  readonly before: number
  readonly after: number
}

/** @returns the services and prefixes that have lost more than half of their entries. */
export function shrinkages(data: Data, good: Data): Shrinkage[] {
  return [...data].flatMap(([source, now]) => shrinkageOf(source, now, good.get(source)) ?? [])
}

export function shrinkageOf(source: Source, now: Reading, good?: Reading): Shrinkage | undefined {
  const [value, old] = [now.value, good?.value]
  const isList = partsOf(source)[0] !== 'key' && Array.isArray(value) && Array.isArray(old)
  if (!isList || value.length * 2 >= old.length) return undefined
  return { source, before: old.length, after: value.length }
}

/** A short name for a text: two 32-bit multiplicative hashes. It does not resist forgery. */
export function fingerprint(text: string): string {
  const first = shortTextHash(text)
  let second = text.length
  for (let i = 0; i < text.length; i += 1) {
    second = Math.imul(second ^ (second >>> 15) ^ text.charCodeAt(i), 0x5bd1e995)
  }
  return [first, second].map((each) => (each >>> 0).toString(16).padStart(8, '0')).join('')
}

/** Turns a value into plain JSON data, which has no methods and survives saving unchanged. */
export function plainValue(value: unknown, what: string): unknown {
  const json = JSON.stringify(value ?? null, function (this: Record<string, unknown>, name, each) {
    const original = this[name]
    if (original instanceof Uint8Array) {
      if (isUtf8(original)) return Buffer.from(original).toString()
      throw new Error(`${what} has bytes that are not text`)
    }
    if (original instanceof Map) return Object.fromEntries(original)
    if (original instanceof Set) return [...original]
    return typeof each === 'bigint' ? String(each) : each
  })
  return JSON.parse(json)
}
