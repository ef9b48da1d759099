/** Whether a value is what JSON calls an object. Null, arrays, Buffers and Maps are not. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

/** Whether a value is a whole number that is not negative. */
export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export function isListOf<Item = unknown>(
  value: unknown,
  isItem: ((each: unknown) => each is Item) | ((each: unknown) => boolean),
): value is readonly Item[] {
  // The arrow function keeps `every` from passing the index to `isItem` as a second argument.
  return Array.isArray(value) && value.every((each) => isItem(each))
}
