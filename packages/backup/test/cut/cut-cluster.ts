import { CassioClient } from '@cassiopeia/client'
import { cellKey, cellValue, isTombstone, OWN_KEY_PREFIX, unpackCells } from '@cassiopeia/protocol'
import { type ClusterOptions, startCluster } from '@cassiopeia/server'
import { type CellPage, type Cut, type CutOptions, takeCut } from '../../src'

export const REPOSITORY = 's3://acme/db'

/** A simulated cluster, a client of it, and the calls that tests of cuts make. */
export async function startCutCluster(nodes: number, node: ClusterOptions['node'] = {}) {
  const options = { partitionBits: 10, repairLagMs: 100, ...node }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes, node: options })
  const ports = cluster.clientPorts()
  const { contactPoints } = cluster
  const secret = node.secret === undefined ? {} : { secret: node.secret }
  const client = new CassioClient({ contactPoints, ports, ...secret })
  await cluster.run(client.connect())
  const cut = (options?: CutOptions) => cluster.run(takeCut(client, ports, options))
  return {
    cluster,
    client,
    ports,
    cut,
    read: (cut: Cut) => cluster.run(textsOf(cut.cells())),
    /** Writes the keys `k/0` and so on. */
    fill: (count: number, value = 'old') =>
      cluster.run(client.setMany(Array.from({ length: count }, (_, i) => [`k/${i}`, value]))),
    /** Proves all that was written so far. */
    prove: async () => {
      await cluster.advance(200)
      await cluster.run(client.repair())
    },
    /** Takes a cut for a repository, reads it and closes it. */
    save: async (since?: Buffer, keepsTombstonesFor = REPOSITORY) => {
      const saved = await cut({ since, keepsTombstonesFor })
      const texts = await cluster.run(textsOf(saved.cells()))
      await cluster.run(saved.close())
      const { next, takenAtMs, isIncrement, fullBecause } = saved
      return { next, takenAtMs, isIncrement, fullBecause, texts }
    },
  }
}

/** The values of users' keys, and null for tombstones. Fails if a key comes twice. */
export async function textsOf(
  pages: AsyncIterable<CellPage> | Iterable<CellPage>,
): Promise<Record<string, string | null>> {
  const texts: Record<string, string | null> = {}
  for await (const { cells } of pages) {
    for (const cell of unpackCells(cells)) {
      const key = cellKey(cell, 0)
      if (key.subarray(0, OWN_KEY_PREFIX.length).equals(OWN_KEY_PREFIX)) continue
      if (`${key}` in texts) throw new Error(`${key} comes twice`)
      texts[`${key}`] = isTombstone(cell, 0) ? null : `${cellValue(cell, 0)}`
    }
  }
  return texts
}

export function filled(count: number, value = 'old'): Record<string, string> {
  return Object.fromEntries(Array.from({ length: count }, (_, i) => [`k/${i}`, value]))
}
