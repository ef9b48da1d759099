import type { LayerHost, Layers } from '@cassiopeia/kv'
import { redisLayer } from '@cassiopeia/redis'
import { CatalogueLoader, cqlLayer, tablesLayer } from '@cassiopeia/tables'
import { bucketLayer } from './bucket-layer'
import { collectionsLayer } from './collections-layer'
import { cutsLayer } from './cuts-layer'
import { filesLayer } from './files-layer'
import { httpLayer } from './http-layer'
import { leasesLayer } from './leases-layer'
import { type LeftoversAtStart, leftoversLayer, openLeftovers } from './leftovers-layer'
import { sqlLayer } from './sql-layer'

/** Returns the layers for one node. */
export function allLayers(): Layers {
  let catalogue: CatalogueLoader
  let leftovers: LeftoversAtStart
  return {
    async open(data) {
      catalogue = new CatalogueLoader(data.store, data.local, data.ports)
      await catalogue.open()
      leftovers = await openLeftovers(data)
    },
    connect: (host) => connectLayers(host, catalogue, leftovers),
  }
}

export function connectLayers(
  host: LayerHost,
  catalogue: CatalogueLoader,
  leftovers: LeftoversAtStart,
) {
  const tables = tablesLayer(host, catalogue)
  const redis = redisLayer(host)
  const cql = cqlLayer(host, tables.service)
  const sql = sqlLayer(host)
  // The order matters: see `Layers.connect`.
  return {
    tables,
    redis,
    cql,
    leases: leasesLayer(host),
    generations: collectionsLayer(host),
    sql,
    bucket: bucketLayer(host),
    leftovers: leftoversLayer(host, leftovers),
    files: filesLayer(host),
    cuts: cutsLayer(host),
    http: httpLayer(host, { redis: redis.service, cql: cql.service, sql: sql.service }),
  }
}
