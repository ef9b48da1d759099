/**
 * Converts `value` to what a thread would receive, so that a job on the event loop gets the same
 * data. A Buffer becomes a Uint8Array over the same memory, without a copy. An instance of a class
 * becomes a plain object with the same fields. Built-in objects are passed unchanged.
 * @throws Error named 'DataCloneError' for a function or symbol, as structured clone does.
 */
export function plainData(value: unknown): unknown {
  return copy(value, new Map())
}

const OWN_FIELD = { writable: true, enumerable: true, configurable: true }

/** @param copies The objects copied so far. This preserves shared references and ends cycles. */
function copy(value: unknown, copies: Map<object, unknown>): unknown {
  if (typeof value === 'function' || typeof value === 'symbol') throw cloneError(value)
  if (typeof value !== 'object' || value === null) return value
  const known = copies.get(value)
  if (known !== undefined) return known
  if (Buffer.isBuffer(value)) {
    const view = new Uint8Array(value.buffer, value.byteOffset, value.length)
    copies.set(value, view)
    return view
  }
  if (Array.isArray(value)) {
    const array: unknown[] = []
    copies.set(value, array)
    for (const element of value) array.push(copy(element, copies))
    return array
  }
  // Detect built-in objects by their tag, because prototypes differ between realms.
  if (Object.prototype.toString.call(value) !== '[object Object]') return value
  const fields: Record<string, unknown> = {}
  copies.set(value, fields)
  for (const [name, field] of Object.entries(value)) {
    // Define the field first: a plain assignment to `__proto__` would set the prototype.
    if (name === '__proto__') Object.defineProperty(fields, name, OWN_FIELD)
    fields[name] = copy(field, copies)
  }
  return fields
}

function cloneError(value: unknown): Error {
  const error = new Error(`${String(value)} could not be cloned.`)
  Object.defineProperty(error, 'name', { value: 'DataCloneError' })
  return error
}
