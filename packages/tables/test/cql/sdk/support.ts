import type { CassioClient, ClientOptions } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient } from '../../../../kv/test/node/support'
import { KEYSPACE, type TableOptions, withTables } from '../cluster'

export const TABLE = 'CREATE TABLE t (p int, c int, v text, s int static, PRIMARY KEY (p, c))'
export const COUNTS = 'CREATE TABLE n (p int PRIMARY KEY, n counter)'
export const INSERT = 'INSERT INTO t (p, c, v) VALUES (?, ?, ?)'

export interface SdkWorld {
  readonly cluster: SimulatedCluster
  /** The root user's, in the keyspace `ks`. */
  readonly client: CassioClient
  connect(options: ClientOptions): Promise<CassioClient>
}

/** Runs `body` on one node by default, with the tables `t` and `n`. */
export function withSdk(
  options: TableOptions,
  body: (world: SdkWorld) => Promise<void>,
): Promise<void> {
  const nodes = options.datacenters === undefined && { nodes: 1 }
  return withTables({ ...nodes, schema: [TABLE, COUNTS], ...options }, async (_, cluster) => {
    const clients: CassioClient[] = []
    const connect = async (given: ClientOptions) => {
      clients.push(await connectClient(cluster, { keyspace: KEYSPACE, ...given }))
      return clients.at(-1)!
    }
    try {
      await body({ cluster, connect, client: await connect({ secret: options.node?.secret }) })
    } finally {
      await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
    }
  })
}
