/**
 * Finds the parts of a stored value that an update must put back. The update's function sees only
 * the schema's output, which lacks unknown fields, and may show other values than the stored ones.
 *
 * 1. Before the function runs, `note` pairs each part of the output with the stored part.
 * 2. `follow` records which of those objects the function has returned, wherever they are now.
 * 3. `restorations` walks the new value. An object keeps the unknown fields of its origin, and a
 *    part that still looks as it did keeps its stored form.
 *
 * An object's origin is the object that it is, or else the one that was in its place. In a list the
 * place alone proves nothing, since items move. So a new item must also equal the old item, or share
 * a field with it that no other item has. If an item with unknown fields is gone, and an item
 * without an origin has come, then the first was either changed or replaced. The write is refused,
 * because a guess could lose those fields or give them to the wrong item.
 */

// biome-ignore lint/style/noRestrictedImports: this function is pure.
import { isDeepStrictEqual } from 'node:util'
import { encodeValue } from '@cassiopeia/protocol'
import { isList, kindOf, partsOf } from './value-parts'

/** A part of a stored value, and how it looked in the schema's output. */
export interface Origin {
  readonly stored: unknown
  /** The part of the output, as text. Empty for a whole value that the schema left as it was. */
  readonly look: string
  /** Absent if the stored part and the output cannot be paired any further. */
  readonly parts?: ReadonlyMap<unknown, Origin>
  /** The stored fields that the output lacks. */
  readonly unknown: readonly (readonly [unknown, unknown])[]
  /** Whether this part, or one inside it, may have such fields. */
  readonly hidesFields: boolean
}

/** Puts one stored part back. @returns a function that undoes this. */
export type Restoration = () => () => void

/** The origins of all values that one update or transaction has read. */
export class StoredParts {
  /** Whether the output for some value differs from it. If not, there is nothing to put back. */
  differsFromStored = false
  private readonly origins = new Map<unknown, Origin | undefined>()

  note(stored: unknown, output: unknown): Origin {
    if (isDeepStrictEqual(stored, output)) {
      return this.remember(output, { stored, look: '', unknown: [], hidesFields: false })
    }
    this.differsFromStored = true
    return this.pair(stored, output)
  }

  /** Gives the objects in `copy` the origins of those in `value`. */
  follow(value: unknown, copy: unknown): void {
    if (!this.differsFromStored || value === copy) return
    const origin = this.origins.get(value)
    if (origin !== undefined) this.remember(copy, origin)
    const parts = partsOf(value)
    for (const [name, part] of partsOf(copy) ?? []) this.follow(parts?.get(name), part)
  }

  /**
   * @param given The new value before the schema has seen it.
   * @param box Its only item is the value to store, which the restorations change.
   * @returns undefined if items of a list cannot be told apart.
   */
  restorations(
    root: Origin | undefined,
    given: unknown,
    box: unknown[],
  ): Restoration[] | undefined {
    const found: Restoration[] = []
    const visit = (holder: unknown, name: unknown, part: unknown, input: unknown, was?: Origin) => {
      const origin = this.origins.get(input) ?? was
      const isPaired = origin?.parts !== undefined && kindOf(origin.stored) === kindOf(part)
      if (origin !== undefined && origin.parts === undefined) {
        if (origin.look === lookOf(part)) {
          if (!isDeepStrictEqual(origin.stored, part)) found.push(put(holder, name, origin.stored))
          return true
        }
        if (origin.hidesFields && isList(part)) return false
      }
      const parts = partsOf(part)
      if (parts === undefined) return true
      const inputs = isInOrder(input, part) ? partsOf(input) : undefined
      let olds = isPaired ? origin.parts : undefined
      if (olds !== undefined && isList(part)) {
        olds = matchItems(olds, parts, (index) => this.origins.get(inputs?.get(index)))
        if (olds === undefined) return false
      }
      for (const [field, value] of isPaired ? origin.unknown : []) {
        if (parts.get(field) === undefined) found.push(put(part, field, value))
      }
      for (const [inner, each] of parts) {
        if (!visit(part, inner, each, inputs?.get(inner), olds?.get(inner))) return false
      }
      return true
    }
    return visit(box, 0, box[0], given, root) ? found : undefined
  }

  private pair(stored: unknown, output: unknown): Origin {
    const look = lookOf(output)
    const [storedParts, outputs] = [partsOf(stored), partsOf(output)]
    if (!storedParts || !outputs || kindOf(stored) !== kindOf(output)) {
      return this.remember(output, { stored, look, unknown: [], hidesFields: false })
    }
    if (!isInOrder(stored, output)) {
      // The schema has sorted or filtered the list, so its items may hide anything.
      const looks = new Set([...outputs.values()].map(lookOf))
      const hidesFields = [...storedParts.values()].some((item) => !looks.has(lookOf(item)))
      return this.remember(output, { stored, look, unknown: [], hidesFields })
    }
    const parts = new Map<unknown, Origin>()
    const unknown: [unknown, unknown][] = []
    for (const [name, part] of storedParts) {
      const shown = outputs.get(name)
      if (shown !== undefined || isList(stored)) parts.set(name, this.pair(part, shown))
      else if (part !== undefined) unknown.push([name, part])
    }
    const hidesFields = unknown.length > 0 || [...parts.values()].some((each) => each.hidesFields)
    return this.remember(output, { stored, look, parts, unknown, hidesFields })
  }

  private remember(value: unknown, origin: Origin): Origin {
    if (typeof value !== 'object' || value === null) return origin
    // A schema may return one object, such as a fallback, in many places. It then names no origin.
    this.origins.set(value, this.origins.has(value) ? undefined : origin)
    return origin
  }
}

/** Returns the origins of a list's items by index, or undefined if fields could be lost. */
function matchItems(
  olds: ReadonlyMap<unknown, Origin>,
  items: ReadonlyMap<unknown, unknown>,
  originAt: (index: unknown) => Origin | undefined,
): Map<unknown, Origin> | undefined {
  const matched = new Map<unknown, Origin>()
  const left = new Set(olds.values())
  const matchBy = (find: (index: unknown, item: unknown) => Origin | undefined) => {
    for (const [index, item] of items) {
      const origin = matched.has(index) ? undefined : find(index, item)
      if (origin === undefined) continue
      matched.set(index, origin)
      left.delete(origin)
    }
  }
  matchBy(originAt)
  const byLook = new Map<string, Origin[]>()
  for (const old of [...left].reverse()) {
    if (byLook.get(old.look)?.push(old) === undefined) byLook.set(old.look, [old])
  }
  matchBy((_, item) => byLook.get(lookOf(item))?.pop())
  const ownersOf = fieldOwners(
    [...left].map((old) => [old, [...(old.parts ?? [])].map(([n, { look }]) => fieldOf(n, look))]),
  )
  matchBy((index, item) => {
    const owners = ownersOf(fieldsOf(item))
    const old = olds.get(index)
    return owners.length > 0 && owners.every((owner) => owner === old) ? old : undefined
  })
  const hasNewItem = [...items].some(([index, item]) => !matched.has(index) && partsOf(item))
  return hasNewItem && [...left].some((old) => old.hidesFields) ? undefined : matched
}

/** Whether the schema has left each item of a list at its index. True for other values. */
function isInOrder(input: unknown, output: unknown): boolean {
  if (!isList(input) || !isList(output)) return true
  const [inputs, outputs] = [[...input], [...output]]
  if (inputs.length !== outputs.length) return false
  const fields = inputs.map(fieldsOf)
  const ownersOf = fieldOwners(fields.entries())
  return outputs.every((item, index) => ownersOf(fieldsOf(item)).every((owner) => owner === index))
}

/** Returns a function that names the owners of those fields that only one owner has. */
function fieldOwners<Owner>(all: Iterable<readonly [Owner, string[]]>) {
  const owners = new Map<string, Owner | undefined>()
  for (const [owner, fields] of all) {
    for (const field of fields) owners.set(field, owners.has(field) ? undefined : owner)
  }
  return (fields: string[]) =>
    fields.map((field) => owners.get(field)).filter((owner) => owner !== undefined)
}

function fieldsOf(value: unknown): string[] {
  const parts = [...(partsOf(value) ?? [])].filter(([, part]) => part !== undefined)
  return parts.map(([name, part]) => fieldOf(name, lookOf(part)))
}

function fieldOf(name: unknown, look: string): string {
  return `${lookOf(name)}:${look}`
}

/** Returns a text that is the same for equal values, in whatever order their fields are. */
function lookOf(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value !== 'object' || value === null) return `${typeof value} ${String(value)}`
  if (partsOf(value) !== undefined) return `${kindOf(value)}(${fieldsOf(value).sort()})`
  try {
    return `${kindOf(value)} ${encodeValue(value).bytes.toString('base64')}`
  } catch {
    return kindOf(value)
  }
}

function put(holder: unknown, name: unknown, value: unknown): Restoration {
  return () => {
    // An item of a Set has no place to put another in.
    if (holder instanceof Set) return () => {}
    if (holder instanceof Map) {
      const [had, before] = [holder.has(name), holder.get(name)]
      holder.set(name, value)
      return () => (had ? holder.set(name, before) : holder.delete(name))
    }
    const [fields, field] = [holder as Record<string, unknown>, name as string]
    const [had, before] = [Object.hasOwn(fields, field), fields[field]]
    fields[field] = value
    return () => (had ? Reflect.set(fields, field, before) : delete fields[field])
  }
}
