/** Returns the kind of a value, such as 'String', 'Date' or 'Map'. An instance is an 'Object'. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1)
}

export function isList(value: unknown): value is Iterable<unknown> {
  return Array.isArray(value) || value instanceof Set
}

/** Returns the fields, entries or items of a value by name or index; undefined for other values. */
export function partsOf(value: unknown): ReadonlyMap<unknown, unknown> | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if (value instanceof Map) return value
  if (isList(value)) return new Map([...value].entries())
  return kindOf(value) === 'Object' ? new Map(Object.entries(value)) : undefined
}

/**
 * Returns a schema's output, with the input in place of each part that was converted to another
 * type. An input with fields is never used, because the schema may have stripped some of them.
 * @param withDefaults Whether fields that only the output has are returned.
 */
export function inputWhereConverted(
  output: unknown,
  input: unknown,
  withDefaults: boolean,
): unknown {
  if (output === undefined || input === undefined) return withDefaults ? output : undefined
  if (kindOf(output) !== kindOf(input)) return hasFields(input) ? output : input
  const [outputs, inputs] = [partsOf(output), partsOf(input)]
  if (outputs === undefined) return output
  const entries = [...outputs].map(
    ([name, part]) => [name, inputWhereConverted(part, inputs?.get(name), withDefaults)] as const,
  )
  if (output instanceof Map) return new Map(entries)
  if (!isList(output)) return Object.fromEntries(entries.filter(([, part]) => part !== undefined))
  const items = entries.map(([, item]) => item)
  return output instanceof Set ? new Set(items) : items
}

function hasFields(value: unknown): boolean {
  return kindOf(value) === 'Object' || [...(partsOf(value)?.values() ?? [])].some(hasFields)
}
