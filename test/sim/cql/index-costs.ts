import { CqlLevel } from '@cassiopeia/cql'
import { namesOf, picker, type Workload } from '../small-workload'
import { onTables } from './world'

const ALL = { level: CqlLevel.ALL }
/** A small budget makes tables of this size behave like much larger ones. */
const TUNING = { 'indexes.budget': 16 }
/** A query may take this many round trips, and one more for each `TRIP_ROWS` of its result. */
const [TRIPS, TRIP_ROWS] = [10, 12]
/** What the link carries during a round trip. */
const TRIP_BYTES = 16 * 1024

const SCHEMA = [
  'CREATE TABLE t (k int, c int, d int, s int static, a int, b blob, PRIMARY KEY (k, c, d))',
  ...['c', 's', 'a'].map((column) => `CREATE INDEX ON t (${column}) USING 'sai'`),
]

const upTo = (length: number) => Array.from({ length }, (_, at) => at).join(', ')
const set = (values: string, k: number, c: number, d: number) =>
  `UPDATE t SET ${values} WHERE k IN (${upTo(k)}) AND c IN (${upTo(c)}) AND d IN (${upTo(d)})`

interface Shape {
  readonly writes: readonly string[]
  /** The number of rows that each query returns. */
  readonly queries: Readonly<Record<string, number>>
}

const SHAPES: Readonly<Record<string, (size: number) => Shape>> = {
  dense: (size) => ({
    writes: [set('a = 1', size, 1, 1), set('a = 2', 5, 1, 1)],
    queries: {
      'k FROM t WHERE a = 1': size - 5,
      'k FROM t WHERE a = 2': 5,
      'k FROM t WHERE a > 1': 5,
      'k FROM t WHERE a = 1 LIMIT 10': 10,
      'k FROM t WHERE a > 0 LIMIT 10': 10,
    },
  }),
  slices: (size) => ({
    writes: [set('a = 1', 1, 3, size), set('a = 2', 1, 3, 2)],
    queries: {
      'k FROM t WHERE k = 0 AND a = 1 AND c = 2 LIMIT 40': 40,
      'k FROM t WHERE k = 0 AND a = 1 AND c > 1 LIMIT 40': 40,
      'k FROM t WHERE k = 0 AND a = 1 AND c >= 2 LIMIT 40': 40,
      'k FROM t WHERE k = 0 AND a = 1 AND c = 1 AND d < 42': 40,
      'k FROM t WHERE k = 0 AND a = 1 AND c IN (0, 2) AND d < 42': 80,
      'k FROM t WHERE k = 0 AND a = 2 AND c < 2': 4,
    },
  }),
  'wide partitions': (size) => ({
    writes: [set('s = 1, a = 1', 100, size / 50, 1)],
    queries: {
      'k FROM t WHERE c = 1': 100,
      'DISTINCT k FROM t WHERE s = 1': 100,
      'k FROM t WHERE a = 1 LIMIT 10': 10,
    },
  }),
  'large rows': (size) => ({
    writes: [
      set('a = 1', 150, 1, 1),
      `UPDATE t SET b = 0x${'00'.repeat(20 * size)} WHERE k IN (${upTo(150)}) AND c = 1 AND d = 0`,
    ],
    queries: {
      'k FROM t WHERE a = 1': 150,
      'k FROM t WHERE c = 0': 150,
      'k FROM t WHERE a > 0 LIMIT 10': 10,
    },
  }),
}

/**
 * A query by an index needs a replica behind a slow, narrow link. Its time may grow with its
 * result, but not with the rows that it leaves out.
 */
export const playIndexCosts: Workload = (seed) => {
  const pick = picker(seed, 'index costs')
  const [shape, size, tripMs] = [pick(namesOf(SHAPES)), pick([200, 400, 600]), pick([40, 150])]
  const { writes, queries } = SHAPES[shape]!(size)
  return onTables({ seed, nodes: 2, schema: SCHEMA, tuning: TUNING }, async (world) => {
    const { cluster } = world
    const { simulation } = cluster
    for (const text of writes) await world.run(text, [], ALL)
    const session = world.newSession([pick([0, 1])])
    await cluster.run(session.run('SELECT key FROM system.local'))
    simulation.setDistance('node-0', 'node-1', tripMs / 2)
    const link = { bytesPerMs: TRIP_BYTES / tripMs }
    simulation.setLink(link, 'node-0', 'node-1')
    simulation.setLink(link, 'node-1', 'node-0')
    await cluster.advance(2_000)
    for (const [query, count] of Object.entries(queries)) {
      const startMs = simulation.nowMs
      const asked = session.run(`SELECT ${query} ALLOW FILTERING`, [], ALL)
      const answer = await cluster.run(asked.then(({ length }) => length, String))
      const trips = Math.round((simulation.nowMs - startMs) / tripMs)
      const scene = `${query} (${shape}, ${size}, ${tripMs} ms)`
      if (answer !== count) return `wrong-rows: ${scene}: ${answer}`
      if (trips > TRIPS + count / TRIP_ROWS) return `slow-index: ${scene}: ${trips} round trips`
    }
    return undefined
  })
}
