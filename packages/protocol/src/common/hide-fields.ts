/**
 * Keeps an object's fields out of `console.log`, `JSON.stringify` and loggers. Call it in the
 * constructor of a long-lived object that leads to credentials. The fields work as before.
 * @param shown The fields that stay visible.
 */
export function hideFields<T extends object>(object: T, shown: readonly (keyof T)[] = []): void {
  for (const name of Object.keys(object) as (keyof T)[]) {
    if (!shown.includes(name)) Object.defineProperty(object, name, { enumerable: false })
  }
  // The format %o prints even fields that are not enumerable.
  Object.defineProperty(object, Symbol.for('nodejs.util.inspect.custom'), { value: visibleCopy })
}

function visibleCopy(this: object): object {
  return Object.assign(Object.create(Object.getPrototypeOf(this)), this)
}
