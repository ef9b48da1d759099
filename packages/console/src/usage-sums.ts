import { escapeKey, type KeyName } from './api/key-name'

/** Adds up the answers of `GET /v1/usage`, in bounded memory. Pure. */

export interface UsagePage {
  readonly keys: number
  readonly bytes: number
  readonly folders: readonly { folder: KeyName; keys: number; bytes: number }[]
  readonly largest: readonly { key: KeyName; bytes: number }[]
  readonly progress: number
  readonly cursor?: string
}

/** A folder (the keys that share a prefix up to a separator), or a key outside all folders. */
export interface UsageRow {
  readonly name: KeyName
  readonly isFolder: boolean
  readonly keys: number
  readonly bytes: number
}

export interface Usage {
  readonly keys: number
  readonly bytes: number
  /** The largest first. */
  readonly rows: readonly UsageRow[]
  /** Whether small folders were dropped from `rows`. If one reappears, its sums are too low. */
  readonly isRough: boolean
  readonly progress: number
  readonly isComplete: boolean
}

/** There may be as many folders as keys, so only the largest rows are kept. */
export const USAGE_ROWS_MAX = 5_000

export const EMPTY_USAGE: Usage = Object.freeze({
  keys: 0,
  bytes: 0,
  rows: [],
  isRough: false,
  progress: 0,
  isComplete: false,
})

export function addToUsage(usage: Usage, page: UsagePage): Usage {
  // A folder ends with a separator and a key outside folders does not, so their names differ.
  const byName = new Map(usage.rows.map((row) => [escapeKey(row.name), row]))
  const add = (name: KeyName, isFolder: boolean, keys: number, bytes: number) => {
    const id = escapeKey(name)
    const before = byName.get(id) ?? { keys: 0, bytes: 0 }
    byName.set(id, { name, isFolder, keys: before.keys + keys, bytes: before.bytes + bytes })
  }
  for (const { folder, keys, bytes } of page.folders) add(folder, true, keys, bytes)
  for (const { key, bytes } of page.largest) add(key, false, 1, bytes)
  const rows = [...byName.values()].sort((one, other) => other.bytes - one.bytes)
  const dropped = rows.splice(USAGE_ROWS_MAX)
  return {
    keys: usage.keys + page.keys,
    bytes: usage.bytes + page.bytes,
    rows,
    isRough: usage.isRough || dropped.some(({ isFolder }) => isFolder),
    progress: page.progress,
    isComplete: page.cursor === undefined,
  }
}
