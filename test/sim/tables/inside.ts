// biome-ignore lint/suspicious/noExplicitAny: the private parts of a node, and their methods
export type Inside = any

/** Replaces a method of one object. The replacement gets a function that makes the same call. */
export function wrap(
  on: Inside,
  name: string,
  around: (original: () => Inside, ...args: Inside[]) => unknown,
): void {
  const method = on[name]
  if (typeof method !== 'function') throw new Error(`there is no method ${name} to watch`)
  on[name] = (...args: unknown[]) => around(() => method.apply(on, args), ...args)
}
