/**
 * Makes `instanceof` recognise instances of other copies of a class. Each of our npm packages
 * contains its own copy of the shared code, and programs use several packages together.
 * @param name The same name in all copies, and unique to this class.
 */
export function recognizeCopies(type: { readonly prototype: object }, name: string): void {
  const mark = Symbol.for(`cassiopeia.${name}`)
  Object.defineProperty(type.prototype, mark, { value: true })
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this function, but must keep the usual behaviour of `instanceof`.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value)
      return typeof value === 'object' && value !== null && mark in value
    },
  })
}
