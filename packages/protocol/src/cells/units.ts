/**
 * Types for the numbers that accompany a cell. Frequent calls pass them as separate arguments, to
 * avoid an allocation. A plain `number` fits each type, but the compiler refuses one type in place
 * of another, so arguments cannot be swapped by mistake.
 */
type Unit<Name extends string> = number & { readonly unit?: Name }

/** The result of `keyHash`. */
export type KeyHash = Unit<'key hash'>
/** The number of a partition in the cluster map. */
export type Partition = Unit<'partition'>
/** A distance in bytes from the start of a buffer. */
export type Offset = Unit<'offset'>
/** A number that the caller chooses for a request, and gets back with the answer. */
export type CallToken = Unit<'call token'>
