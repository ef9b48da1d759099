import { SimS3 } from '@cassiopeia/bucket'
import type { Disk } from '@cassiopeia/env'
import {
  cellKey,
  cellValue,
  decodeClusterMap,
  decodeTransactionRecord,
  isLocked,
  narrowToken,
  RECORD_KEY_PREFIX,
} from '@cassiopeia/protocol'
import { readRecord } from '@cassiopeia/storage'
import { fill, prove, SECRET, Site } from '../../packages/backup/test/restore/world'
import {
  readKnownCluster,
  rememberCluster,
} from '../../packages/kv/src/cluster/topology/known-cluster'
import { readIdentity } from '../../packages/kv/src/cluster/topology/node-identity'
import { RepairState } from '../../packages/kv/src/replication/repair/repair-state'
import { PurgeRecord } from '../../packages/kv/src/replication/replica/purge-record'
import { RepairCutoffs } from '../../packages/kv/src/replication/replica/repair-cutoffs'
import { readBlockRecord } from '../../packages/kv/src/services/keyspaces/block-record'
import type { SimulatedCluster } from '../../packages/server/src'
import { type FrozenFiles, filesOf, freeze } from './frozen'

const BLOCK = 1_024
export const NODE = { secret: SECRET, partitionBits: 10, valueBytesMax: 65_536, repairLagMs: 100 }
export const BUCKET = { files: 's3://acme/files', filesKeep: '1d' }
/** The smallest file that moves to a bucket. */
export const CONTENT = Buffer.alloc(512 * 1024, 'content')

// The indexes of the nodes.
export const EAST = [0, 1, 2]
export const WEST = [3, 4]
export const LEAVER = 5
const JOINER = 6
/** The node in the east that misses writes. */
const ABSENT = 2

/**
 * Runs a cluster in two datacenters, and kills it while partitions move to a new node, hints wait,
 * and a transaction is committed but has not written its keys.
 */
export async function makeCluster() {
  const datacenters = { east: EAST.length, west: WEST.length }
  const site = await Site.start('formats', { datacenters, node: { ...NODE, home: 'east' } })
  const { cluster, client } = site
  const s3 = new SimS3(cluster.simulation)
  Object.assign(cluster.simulation.variables, s3.variables)
  const { token, fileKey } = await writeData(site)
  for (const index of [...EAST, ...WEST]) {
    await site.run(cluster.restart(index, { ...BUCKET, recover: index === 0 }))
    await cluster.advance(2_000)
  }
  const progress = () => cluster.node(0).context.reports.status().files?.progress
  await until(cluster, 1_000, () => progress()?.files === 1)
  // `recover` must be used up while all voters answer, or it would remove those killed below.
  await until(cluster, 1_000, () => cluster.machine(0).disk.has('/data/recovery'))

  await site.backUp()
  await site.run(client.keyspace('shop').set('{cart}later', 'in the increment'))
  await prove(site)
  await site.backUp()

  await site.run(cluster.startNewcomer({ ...BUCKET, datacenter: 'west', rejoin: true }))
  await site.run(cluster.drain(LEAVER))
  await site.run(cluster.startNewcomer({ ...BUCKET, datacenter: 'east' }))
  await site.run(cluster.members.begin({ add: [cluster.contactPoints[JOINER]!] }))
  await until(cluster, 5, () => cluster.machine(JOINER).disk.peek('/data/purged').length > 100)
  // Without a majority of the voters, the move cannot go on.
  for (const index of [...WEST, ABSENT]) cluster.kill(index)
  await fill(site, 'renamed', 20, 'hinted')
  await cluster.advance(1_200)

  const setBoth = (value: string) =>
    client.keyspace('shop').transaction((transaction) => {
      transaction.set('from', value)
      transaction.set('to', value)
    })
  await site.run(setBoth('earlier'))
  await cluster.advance(100)
  setBoth('committed').catch(() => {})
  await until(cluster, 0.05, async () => (await countCommitted(cluster)) >= 2)
  for (const index of [...EAST, JOINER]) cluster.kill(index)

  // The node that has left writes this record at its next start, before it deletes its data.
  const { clusterId } = client.clusterMap()
  await site.run(rememberCluster(cluster.machine(LEAVER).restart().disk, '/data', clusterId))
  cluster.kill(LEAVER)

  const nodes: { files: FrozenFiles; records: Records }[] = []
  for (const index of cluster.contactPoints.keys()) {
    const machine = cluster.machine(index)
    const files = filesOf(machine)
    nodes.push({ files, records: await site.run(readRecords(machine.restart().disk)) })
  }
  const [bucket, backup] = [freeze(s3.objects), freeze(site.bucket.objects)]
  return { nowMs: cluster.simulation.nowMs, nodes, bucket, backup, token, fileKey }
}

async function writeData(site: Site) {
  const { client } = site
  const { keyspaces, access } = client
  const settings = { level: 'QUORUM', ttlMs: 86_400_000, quotaBytes: 2 ** 30 } as const
  await site.run(async () => {
    await keyspaces.create('shop', { ...settings, hashTags: true, factors: { east: 3, west: 0 } })
    for (const name of ['dropped', 'old', 'purged']) await keyspaces.create(name)
  })
  for (const name of ['default', 'shop', 'dropped', 'old', 'purged'])
    await fill(site, name, 30, name)
  await site.run(async () => {
    await keyspaces.drop('dropped')
    await keyspaces.drop('old')
    await keyspaces.undrop('old', { as: 'renamed' })
    await keyspaces.drop('purged', { purge: true })
    await client.del('k29')
    const grants = [{ kind: 'write', prefix: 'k', keyspace: 'shop' } as const]
    await access.addUser('ann', { grants: [...grants, { kind: 'read', prefix: '' }] })
  })
  const { token } = await site.run(access.issueToken({ user: 'ann', ttlMs: 86_400_000 }))
  const { key } = await site.run(client.files.put(CONTENT))
  await prove(site)
  return { token: narrowToken(token, { keyspace: 'shop' }), fileKey: key }
}

/** Counts the nodes that have both a committed transaction's record and one of its locks. */
async function countCommitted(cluster: SimulatedCluster): Promise<number> {
  let count = 0
  for (const index of EAST.filter((each) => each !== ABSENT)) {
    let [isCommitted, hasLock] = [false, false]
    const visit = (cell: Buffer, at: number) => {
      const bytes = cellValue(cell, at)
      if (cellKey(cell, at).includes(RECORD_KEY_PREFIX) && bytes.length > 0) {
        const { writes } = decodeTransactionRecord({ value: { bytes } })
        isCommitted ||= writes.some(({ value }) => String(value?.bytes) === 'committed')
      }
      hasLock ||= isLocked(cell, at)
      return true
    }
    const { store } = cluster.node(index).coordinator.shared
    await cluster.run(store.scan(BLOCK, 2 * BLOCK - 1, undefined, visit))
    if (isCommitted && hasLock) count += 1
  }
  return count
}

async function until(
  cluster: SimulatedCluster,
  stepMs: number,
  isDone: () => boolean | Promise<boolean>,
): Promise<void> {
  for (let steps = 0; !(await isDone()); steps += 1) {
    if (steps > 2_000) throw new Error(`it never happens that ${isDone}`)
    await cluster.advance(stepMs)
  }
}

type Records = Awaited<ReturnType<typeof readRecords>>

/** Returns what the record files of a data directory mean, with a sample of the partitions. */
export async function readRecords(disk: Disk) {
  const { generation, nodeId } = (await readIdentity(disk, '/data'))!
  const stored = decodeClusterMap((await readRecord(disk, '/data/cluster-map'))!)
  const { rows, versions, placement, tables, before, access, ...map } = stored
  const cutoffs = new RepairCutoffs(BLOCK, 64 * BLOCK)
  const repair = await RepairState.open(disk, '/data/repair', cutoffs)
  const purged = await PurgeRecord.open(disk, '/data/purged', generation + 1, cutoffs)
  const isSampled = (partition: number) => partition % 97 === 0
  const partitions = [...versions.keys()].filter(isSampled).map((partition) => ({
    partition,
    row: rows.get(partition),
    version: versions[partition],
    ...(partition < cutoffs.partitions && {
      cutoffMs: cutoffs.cutoffOf(partition),
      provenMs: cutoffs.provenOf(partition),
      verifiedMs: repair.verifiedMs[partition],
      forgottenMs: purged.forgottenMs(partition, 0),
    }),
  }))
  const blocks = [...(await readBlockRecord(disk, '/data'))]
  const knownCluster = await readKnownCluster(disk, '/data')
  return { nodeId, knownCluster, map, schemeBefore: before?.scheme, partitions, blocks }
}
