import { plainData } from './plain-data'

/** An error as plain data: the parts that can be sent from one thread to another. */
export interface ErrorDescription {
  readonly message: string
  readonly name: string
  readonly stack: string | undefined
  /** The error's own enumerable fields, if they are plain data. */
  readonly fields: Readonly<Record<string, unknown>>
}

export function describeError(error: unknown): ErrorDescription {
  // Avoid `instanceof Error`, which is false for an error from another realm.
  if (typeof error !== 'object' || error === null || !('message' in error)) {
    return { message: String(error), name: 'Error', stack: undefined, fields: {} }
  }
  const { message, name, stack } = error as Error
  const fields: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(error)) {
    try {
      fields[key] = plainData(value)
    } catch {
      // A field that cannot be sent is left out.
    }
  }
  return { message: String(message), name: String(name), stack, fields }
}

export function restoreError({ message, name, stack, fields }: ErrorDescription): Error {
  const error = Object.assign(new Error(message), fields)
  if (error.name !== name) {
    Object.defineProperty(error, 'name', { value: name, configurable: true, writable: true })
  }
  if (stack !== undefined) error.stack = stack
  return error
}

/** The error of a job that was dropped before it began. */
export function canceledError(): Error {
  const error = new Error('ECANCELED: the job was cancelled before it began')
  return Object.assign(error, { code: 'ECANCELED' })
}

/** The error of a job whose thread died or could not be started. */
export function workerError(reason: string, cause?: unknown): Error {
  const error = new Error(`EWORKER: ${reason}`, cause === undefined ? {} : { cause })
  return Object.assign(error, { code: 'EWORKER' })
}
