import { CASSIO } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { deepTest } from '../tiers'
import { connectCql, exchangeProgram, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const viewOf = (name: string, filter: string) => `CREATE MATERIALIZED VIEW default.${name} AS
  SELECT * FROM default.t WHERE ${filter} AND k IS NOT NULL AND a IS NOT NULL PRIMARY KEY (a, k, c)`

deepTest(
  'upgrade from 0.6.0 and back: indexes and selective views answer on every node',
  async () => {
    const plan = { release: '64f81c06', nodes: 3, rf: 3, partitionBits: 10 } as const
    const { cluster, released } = await startMixedCluster(cleanup, plan.nodes, plan)
    const first = await connectCql(cluster.nodes[0]!, cleanup)
    await first.query('CREATE TABLE default.t (k int, c int, a int, PRIMARY KEY (k, c))')
    await first.query("CREATE INDEX ON default.t (a) USING 'sai'")
    await first.query(viewOf('low', 'c < 1'))
    await first.query(viewOf('high', 'c IN (2, 3)'))
    /** The rows that each query finds in one partition of the table. */
    const counts = { t: 4, low: 1, high: 2 }
    let partitions = 0
    const writeAndCheck = async () => {
      for (const node of cluster.nodes) {
        const cql = await connectCql(node, cleanup)
        const keys = Array.from({ length: 40 }, () => partitions++)
        await cql.query(`UPDATE default.t SET a = 1 WHERE k IN (${keys}) AND c IN (0, 1, 2, 3)`)
        for (const [from, count] of Object.entries(counts)) {
          const { rows } = await cql.query(`SELECT k FROM default.${from} WHERE a = 1`)
          expect([from, rows.length]).toEqual([from, count * partitions])
        }
        cql.close()
      }
    }

    await writeAndCheck()
    for (const node of cluster.nodes) {
      // A node can go back only while the feature level is that of the release.
      node.flagsOfBuild = ['--feature-level-max', '8']
      await exchangeProgram(cluster, node, CASSIO)
      await writeAndCheck()
    }
    await exchangeProgram(cluster, cluster.nodes[0]!, released.program)
    await writeAndCheck()
  },
)
