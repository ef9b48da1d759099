import { Action, type Guard } from '../database'

/** The work that one statement of a schema may do, counted in SQLite's polls of `isLate`. */
const WORK_MAX = 1_000
const HEAP_BYTES_MAX = 64 * 1024 * 1024
const ACTIONS: ReadonlySet<number> = new Set([
  Action.createTable,
  Action.createIndex,
  Action.createView,
  Action.insert,
  Action.update,
  Action.read,
  Action.reindex,
  Action.function,
  Action.select,
  Action.recursive,
])

/**
 * The guard for the statements of a schema in a scratch database. It limits work instead of time,
 * so that all nodes accept the same schemas.
 */
export function scratchGuard(onFunction?: (name: string) => void): Guard {
  let work = 0
  return {
    allows(action, _, name) {
      if (action === Action.function) onFunction?.(name)
      return ACTIONS.has(action)
    },
    isLate: () => ++work > WORK_MAX,
    isOverdue: () => work > 2 * WORK_MAX,
    heapBytesMax: HEAP_BYTES_MAX,
  }
}
