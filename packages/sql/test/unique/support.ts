import type { SqlEngine } from '../../src'
import { failure, inWorld, type World } from '../world'

export const USERS = 'CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT UNIQUE, n INTEGER)'

/** Runs a test with two views that have the schema. */
export function withTwoViews(
  body: (world: World, other: SqlEngine) => Promise<void>,
  schema = USERS,
): Promise<void> {
  const start = async (world: World) => {
    const other = world.open()
    await world.sleep(4_000)
    await body(world, other)
  }
  return inWorld(start, { schema })
}

export function writeAt(engine: SqlEngine, ...texts: string[]) {
  return engine.write({ statements: texts.map((sql) => ({ sql })) })
}

/**
 * Begins a write, and calls `change` while the write waits for its view. The changes are newer than
 * the write, so the view counts as current without them.
 */
export async function writeDuring(
  world: World,
  engine: SqlEngine,
  sql: string,
  change: () => void,
) {
  let resume!: () => void
  world.store.paused = new Promise((resolve) => {
    resume = resolve
  })
  const outcome = failure(writeAt(engine, sql))
  await world.sleep(2)
  change()
  await world.sleep(10)
  resume()
  await world.sleep(1)
  return { outcome }
}

/** The claims that name a row. */
export function heldClaims(world: World): string[] {
  const isHeld = (name: string) => (world.stored(name) as { row?: string })?.row !== undefined
  return [...world.store.keys.keys()].filter((name) => name.includes('/@unique/') && isHeld(name))
}

/** The start of a statement that has the numbers from 1 to `count` as `n(i)`. */
export function numbers(count: number): string {
  return `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`
}
