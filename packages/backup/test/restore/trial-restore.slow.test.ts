import { openBucket, SimS3 } from '@cassiopeia/bucket'
import { CassioClient } from '@cassiopeia/client'
import { copyKey, decodeFile, fileKey } from '@cassiopeia/files'
import { CassioError, sha256Hex } from '@cassiopeia/protocol'
import { insideOf } from '../../../../test/inside'
import { chooseSeed } from '../../../../test/seed'
import { deepTest } from '../../../../test/tiers'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import {
  checkPoints,
  InPlaceCheck,
  isComplete,
  loadTest,
  openPoint,
  Repository,
  Scratch,
} from '../../src'
import { FileRestorer } from '../../src/restore/file-restorer'
import { all } from '../runner/world'
import { KEY as BACKUP_KEY, SECRET, Site } from './world'

const IN_BUCKET = { files: 's3://acme/files', filesKeep: '1s' }
/** Enough chunks for a list of hashes. */
const CONTENT = Buffer.alloc(600_000, 'the content of a file that has moved')
const KEY = sha256Hex(CONTENT)
/** Two passes of the mover: one retires a copy, and the next deletes its objects. */
const PASSES_MS = 25_000

const sites: Site[] = []
afterEach(() => jest.restoreAllMocks())
afterEach(() => Promise.all(sites.splice(0).map((site) => site.cluster.close())))

/** Starts a cluster with an id of its own, whose S3 server has these objects. */
async function start(objects: Map<string, Buffer>, node: object, from?: Site) {
  const options = { node: { valueBytesMax: 8_192, secret: SECRET } }
  const site = await Site.start(`${chooseSeed()} ${sites.length}`, options, from)
  sites.push(site)
  const { cluster } = site
  const s3 = Object.assign(new SimS3(cluster.simulation), { objects })
  Object.assign(cluster.simulation.variables, s3.variables)
  if (from === undefined) await site.run(site.client.files.put(CONTENT))
  await site.run(cluster.restart(0, node))
  await cluster.advance(5_000)
  return Object.assign(site, { s3 })
}

async function savedOriginal(leavesFilesInPlace: boolean) {
  const objects = new Map<string, Buffer>()
  const original = await start(objects, IN_BUCKET)
  expect(statusOf(original).files?.progress?.files).toBe(1)
  await original.backUp({ leavesFilesInPlace })
  return { objects, original, contents: await original.contents() }
}

function statusOf({ cluster }: Site) {
  return cluster.node(0).context.reports.status()
}

async function deleteFile(site: Site): Promise<void> {
  await site.run(site.client.files.delete(KEY))
  await site.cluster.advance(PASSES_MS)
}

deepTest.each([
  ['copied', false],
  ['left in place', true],
])('restore: a file in a bucket, %s: trials do not harm the original', async (_, isInPlace) => {
  const { objects, original, contents } = await savedOriginal(isInPlace)
  const names = [...objects.keys()]
  for (const node of [IN_BUCKET, {}]) {
    const trial = await start(objects, node, original)
    expect(statusOf(trial).clusterId).not.toBe(statusOf(original).clusterId)
    await trial.restore()
    await trial.cluster.advance(12_000)
    expect(await trial.contents()).toEqual(contents)
    expect(objects.size > names.length).toBe(!isInPlace && node === IN_BUCKET)
    await deleteFile(trial)
    expect([...objects.keys()]).toEqual(names)
  }
  expect(await original.contents()).toEqual(contents)
})

test('restore: in place, and the lease lapses at the check: a lost file is left out', async () => {
  const { objects, original } = await savedOriginal(true)
  const trial = await start(objects, {}, original)
  await deleteFile(original)
  const { cluster } = trial
  const { members } = insideOf(cluster.node(0))
  const restorer = FileRestorer.prototype as Internal
  const { probe } = restorer
  jest.spyOn(restorer, 'probe').mockImplementationOnce(async function (this: FileRestorer, record) {
    // The voters have no leader for 30 s. The check begins when the lease has ended.
    const noLeader = new CassioError('CASSIO_UNAVAILABLE', 'the voters are electing a leader')
    const outage = jest.spyOn(members, 'answer').mockRejectedValue(noLeader)
    cluster.clientPorts().timers.after(30_000, () => outage.mockRestore())
    await cluster.simulation.sleep(17_000)
    return probe.call(this, record)
  })
  const changes = { files: { added: 0 }, uncheckedFiles: 0, leftOut: { files: 1 } }
  expect(await trial.restore()).toMatchObject({ changes })
  expect(await trial.contents()).toEqual({})
})

test('restore: in place, and a silent bucket outlasts the lease: it is asked once', async () => {
  const { objects, original } = await savedOriginal(true)
  const trial = await start(objects, {}, original)
  const restorer = FileRestorer.prototype as Internal
  const { probe } = restorer
  let reads = 0
  jest.spyOn(restorer, 'probe').mockImplementationOnce(function (this: Internal, record) {
    // The read ends after the lease with which it began, though that lease was renewed in time.
    jest.spyOn(this.store, 'read').mockImplementation(async () => {
      reads += 1
      await trial.cluster.simulation.sleep(30_000)
      throw new CassioError('CASSIO_TIMEOUT', 'no answer')
    })
    return probe.call(this, record)
  })
  const changes = { files: { added: 1 }, uncheckedFiles: 1 }
  expect(await trial.restore()).toMatchObject({ changes })
  expect(reads).toBe(1)
})

test('restore: in place, and the original deletes the objects: reads and restores say so', async () => {
  const { objects, original } = await savedOriginal(true)
  const trial = await start(objects, {}, original)
  trial.s3.faults = { isDown: true }
  expect((await trial.restore()).changes).toMatchObject({ files: { added: 1 }, uncheckedFiles: 1 })
  trial.s3.faults = {}
  await deleteFile(original)
  expect(objects.size).toBe(0)
  const message = expect.stringMatching(/is missing\. The file was restored in place.*--files-keep/)
  await expect(trial.contents()).rejects.toMatchObject({ code: 'CASSIO_CORRUPT', message })
  expect(statusOf(trial).problems).toContainEqual(expect.objectContaining({ message }))
  expect((await trial.restore()).changes.leftOut.files).toBe(1)
  await trial.run(trial.client.files.delete(KEY))
  for (const site of [trial, original]) {
    const { files, leftOut } = (await site.restore()).changes
    expect([files.added, leftOut.files, await site.contents()]).toEqual([0, 1, {}])
  }
})

test('restore: only root may tell nodes which objects to read and delete', async () => {
  const { original } = await savedOriginal(true)
  const { client, cluster } = original
  const grants = [{ kind: 'files' }, { kind: 'write', prefix: '' }] as const
  const { password } = await original.run(client.access.addUser('app', { grants }))
  const login = { user: 'app', password, tls: { ca: await cluster.ca() } }
  await expect(original.restore({ login })).rejects.toThrow(/only root may point nodes/)

  const ports = cluster.clientPorts('app')
  const app = new CassioClient({ contactPoints: cluster.contactPoints, ports, ...login })
  await original.run(async () => {
    await app.connect()
    const { upload } = decodeFile((await app.get<Buffer>(fileKey(Buffer.from(KEY, 'hex'))))!)
    const key = copyKey(upload)
    const copy = (await app.get<Buffer>(key))!
    await expect(app.set(key, copy)).rejects.toThrow(/lacks the permission "root"/)
    const deletion = app.transaction(async (transaction) => transaction.del(key))
    await expect(deletion).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN' })
    expect(await app.files.delete(KEY)).toBeDefined()
    await app.disconnect()
  })
})

test('files in place that are gone: --verify, --test, a restore and its repetition all say so', async () => {
  const { objects, original } = await savedOriginal(true)
  const ports = original.cluster.clientPorts()
  const repository = new Repository(original.bucket, ports.random, { key: BACKUP_KEY })
  const { clusterId } = statusOf(original)
  const check = ({ cluster, s3 }: typeof original) =>
    new InPlaceCheck((address) => openBucket(address, cluster.clientPorts(), s3))
  const verify = async () => {
    const points = checkPoints(repository, clusterId, { readsAll: true, inPlace: check(original) })
    return (await original.run(all(points))).map(({ inPlace }) => inPlace)
  }
  expect(await verify()).toEqual([{ count: 1, gone: 0 }])
  original.s3.faults = { expiredKeys: ['simulated'] }
  expect(await verify()).toMatchObject([{ problem: { code: 'CASSIO_BUCKET_REFUSED' } }])
  original.s3.faults = {}
  await deleteFile(original)
  await original.backUp({ leavesFilesInPlace: true })
  expect(await verify()).toEqual([{ count: 1, gone: 1 }, undefined])

  const fresh = await start(objects, {}, original)
  const [first] = await repository.points(clusterId)
  const options = { isOnce: true, atMs: first!.takenAtMs }
  expect(isComplete((await fresh.restore(options)).changes)).toBe(false)
  expect(await fresh.restore(options)).toMatchObject({ outcome: 'done-before', wasComplete: false })
  const own = fresh.cluster.clientPorts()
  const scratch = new Scratch(own, '/')
  const point = await openPoint(repository, first!, scratch)
  const terms = { ports: own, scratch, inPlace: check(fresh) }
  const tested = await fresh.run(loadTest().testPoint(fresh.client, point, terms))
  expect(tested).toMatchObject({ isPassed: false, differences: 0, inPlace: { gone: 1 } })
})
