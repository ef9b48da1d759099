/** CQL on machines with lanes, with the drivers for Node and Python. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { laneAddress } from '@cassiopeia/protocol'
import type { Client } from 'cassandra-driver'
import { until } from '../../lanes/machines'
import { folderOf, isInstalled, outputOf } from '../cql/programs'
import type { Site } from '../upgrade/site'
import type { Check } from '../upgrade/stored'

const IDS = Array.from({ length: 100 }, (_, id) => id)
const SCHEMA = [
  "CREATE KEYSPACE spread WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  'CREATE TABLE carts.notes (id int PRIMARY KEY, topic int, rank int, place vector<float, 2>)',
  'CREATE INDEX ON carts.notes (topic)',
  "CREATE INDEX ON carts.notes (rank) USING 'sai'",
  `CREATE INDEX ON carts.notes (place) USING 'sai'
     WITH OPTIONS = {'similarity_function': 'euclidean'}`,
  `CREATE MATERIALIZED VIEW carts.by_topic AS SELECT id, topic FROM carts.notes
     WHERE topic IS NOT NULL AND id IS NOT NULL PRIMARY KEY (topic, id)`,
]
const QUERIES = {
  notes: IDS,
  'notes WHERE topic = 3': IDS.filter((id) => id % 10 === 3),
  'notes WHERE rank >= 180': IDS.slice(90),
  'by_topic WHERE topic = 4': IDS.filter((id) => id % 10 === 4),
  'notes ORDER BY place ANN OF [50, 1] LIMIT 5': IDS.slice(48, 53),
}

async function withDriver<Result>(site: Site, use: (driver: Client) => Promise<Result>) {
  const driver = site.cql(site.cluster.addresses.slice(0, 2), 'dc1')
  await driver.connect()
  return use(driver).finally(() => driver.shutdown())
}

export async function cqlIndexesViewsAndVectors(site: Site): Promise<Check> {
  const insert = 'INSERT INTO carts.notes (id, topic, rank, place) VALUES (?, ?, ?, ?)'
  const rowOf = (id: number) => [id, id % 10, 2 * id, Float32Array.of(id, 1)]
  await withDriver(site, async (driver) => {
    for (const text of SCHEMA) await driver.execute(text, [], { prepare: false })
    await Promise.all(IDS.map((id) => driver.execute(insert, rowOf(id))))
  })
  return (from, isRestored) =>
    withDriver(from, async (driver) => {
      for (const [text, expected] of Object.entries(QUERIES)) {
        const select = () => driver.execute(`SELECT id FROM carts.${text}`)
        if (isRestored) await until('the index is built', select)
        const ids = (await select()).rows.map(({ id }) => id).sort((a, b) => a - b)
        assert.deepEqual(ids, expected, text)
      }
      assert(!(await driver.execute(`${insert} IF NOT EXISTS`, rowOf(7))).wasApplied())
      const sizes = "SELECT * FROM system.size_estimates WHERE keyspace_name = 'carts'"
      const { rows } = await driver.execute(`${sizes} AND table_name = 'notes'`)
      const estimate = Number(rows[0]!.partitions_count)
      assert(estimate > IDS.length / 2 && estimate < 2 * IDS.length, `${estimate} partitions`)
    })
}

/** The id, the rack and the tokens of each host that Node's driver knows, by address. */
export function hostsSeenBy(site: Site): Promise<unknown> {
  return withDriver(site, async (driver) => {
    const hosts = driver.hosts.values()
    assert.equal(hosts.length, 3)
    return new Map(hosts.map((it) => [it.address, `${it.hostId} ${it.rack} ${it.tokens}`]))
  })
}

/** Undefined if Python's driver is not installed. */
export const routesToLanes = isInstalled('cqlsh') ? checkRoutes : undefined

async function checkRoutes({ cluster, client }: Site): Promise<void> {
  const contact = laneAddress(cluster.addresses[0]!, 1).split(':')
  const output: string = await outputOf(
    join(folderOf('cqlsh'), 'bin/python'),
    [join(__dirname, 'routes.py'), ...contact],
    { env: { PASSWORD: cluster.secret } },
  )
  const routes: [token: string, coordinator: string][] = JSON.parse(output)
  // A key of the SDK in the same partition shows which lane has the partition's only replica.
  const spread = client.keyspace('spread')
  await spread.get('any')
  const count = 2 ** client.clusterMap().partitionBits
  const owners = new Map<number, string>()
  for (let key = 0; owners.size < count; key += 1) {
    const { partition, replicas } = spread.where(`${key}`)
    owners.set(partition % count, replicas[0]!.address)
  }
  for (const [token, coordinator] of routes) {
    const partition = Number(((BigInt(token) + 2n ** 63n) * BigInt(count)) >> 64n)
    assert.equal(coordinator, owners.get(partition))
  }
  assert.equal(new Set(routes.map(([, coordinator]) => coordinator)).size, 6)
}
