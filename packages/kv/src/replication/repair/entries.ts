import { compareVersions, entryKey } from '@cassiopeia/storage'

/** In which directions a key's version must be copied between two replicas. */
export interface Difference {
  readonly key: Buffer
  /**
   * `pull`: this replica needs the other one's version. `push`: the other replica needs this one's.
   * Both are true if two different versions have the same stamp.
   */
  readonly pull: boolean
  readonly push: boolean
}

/**
 * Finds the differences between the entries (keys with their versions) of this replica and of
 * another one. Both lists are in the order of keys, and cover the same range.
 */
export function compareEntries(own: readonly Buffer[], other: readonly Buffer[]): Difference[] {
  const differences: Difference[] = []
  let i = 0
  let j = 0
  while (i < own.length || j < other.length) {
    const order = orderOf(own[i], other[j])
    if (order < 0) {
      differences.push({ key: entryKey(own[i]!), pull: false, push: true })
      i += 1
    } else if (order > 0) {
      differences.push({ key: entryKey(other[j]!), pull: true, push: false })
      j += 1
    } else {
      const difference = differenceOf(own[i]!, other[j]!)
      if (difference !== undefined) differences.push(difference)
      i += 1
      j += 1
    }
  }
  return differences
}

function orderOf(own: Buffer | undefined, other: Buffer | undefined): number {
  if (own === undefined) return 1
  if (other === undefined) return -1
  return Buffer.compare(entryKey(own), entryKey(other))
}

function differenceOf(own: Buffer, other: Buffer): Difference | undefined {
  const order = compareVersions(own, other)
  if (order === 0) return undefined
  // `order` is NaN if only the values can decide. The cell is then copied both ways.
  return { key: entryKey(own), pull: !(order > 0), push: !(order < 0) }
}
