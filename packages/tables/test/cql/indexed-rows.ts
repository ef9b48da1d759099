import { CqlLevel, type CqlSession } from '@cassiopeia/cql'
import type { TableWorld } from './cluster'

export const TABLE = 'CREATE TABLE t (k int PRIMARY KEY, a int, b int, e vector<float, 2>)'
export const VIEW = `CREATE MATERIALIZED VIEW m AS SELECT k, a FROM t
  WHERE a IS NOT NULL AND k IS NOT NULL PRIMARY KEY (a, k)`
export const INDEXES: readonly string[] = [
  'CREATE INDEX by_a ON t (a)',
  "CREATE INDEX by_b ON t (b) USING 'sai'",
  "CREATE INDEX by_e ON t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
  VIEW,
]
/** Gives even a few vectors codes, and lets moves ingest their rows. */
export const TUNING = Object.freeze({ 'vectors.sample': 2, 'repair.whole-bytes': 1 })

const ROWS = 24
const VALUES = 3

/**
 * Writes the rows of `TABLE`, and checks the answers of `INDEXES`. Only the column `a` changes,
 * because a vector search asks one replica. Call the asynchronous methods in `cluster.run`.
 */
export class IndexedRows {
  /** The column `a`, by `k`. */
  readonly values: number[] = Array.from({ length: ROWS }, (_, k) => k % VALUES)
  level: CqlLevel = CqlLevel.QUORUM
  private turn = 0

  constructor(
    private readonly world: TableWorld,
    public session: CqlSession = world.session,
  ) {}

  async fill(): Promise<void> {
    const insert = (a: number, k: number) =>
      `INSERT INTO t (k, a, b, e) VALUES (${k}, ${a}, ${k}, [${k}, 1])`
    await Promise.all(this.values.map((a, k) => this.run(insert(a, k), CqlLevel.ALL)))
  }

  /** Gives the next row another value. */
  async change(): Promise<void> {
    const k = this.turn++ % this.values.length
    const a = (this.values[k]! + 1) % VALUES
    await this.run(`UPDATE t SET a = ${a} WHERE k = ${k}`)
    this.values[k] = a
  }

  /** Makes one query of each kind. None is repeated, so a failure counts too. */
  async check(): Promise<void> {
    const keys = [...this.values.keys()]
    const a = this.turn % VALUES
    const matching = keys.filter((k) => this.values[k] === a)
    const expected = {
      [`t WHERE a = ${a}`]: matching,
      't WHERE b >= 5': keys.slice(5),
      [`m WHERE a = ${a}`]: matching,
      't WHERE b > 1 ORDER BY e ANN OF [0, 1] LIMIT 9': keys.slice(2, 11),
    }
    const read = (text: string) =>
      this.run(`SELECT k FROM ${text}`).then(
        (rows) => [text, rows.map(({ k }) => k as number).sort((x, y) => x - y)],
        (error) => [text, error.message],
      )
    expect(Object.fromEntries(await Promise.all(Object.keys(expected).map(read)))).toEqual(expected)
  }

  /** Changes and checks the rows until `work` has ended, and once more. */
  async during(work: Promise<unknown>, pauseMs = 100): Promise<void> {
    let isOver = false
    const ending = work.finally(() => {
      isOver = true
    })
    ending.catch(() => {})
    for (let isLast = false; !isLast; await this.world.cluster.simulation.sleep(pauseMs)) {
      isLast = isOver
      await this.change()
      await this.check()
    }
    await ending
  }

  private run(text: string, level = this.level): Promise<Record<string, unknown>[]> {
    return this.session.run(text, [], { level })
  }
}
