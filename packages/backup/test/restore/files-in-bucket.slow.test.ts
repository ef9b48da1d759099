import { SimS3 } from '@cassiopeia/bucket'
import { Files } from '@cassiopeia/files'
import { Uploads } from '../../../files/src/uploads'
import { controlOf } from '../../src/common/control'
import { Site } from './world'

const DAY_MS = 24 * 3_600_000

test.each([
  ['copied', false],
  ['left in place', true],
])('restore: a file in a bucket, %s, whose deletion was cut off: stays', async (_, isInPlace) => {
  // With more than 64 chunks, the file has a list of hashes.
  await using site = await Site.start('bucket', { node: { valueBytesMax: 8_192 } })
  const { cluster, client } = site
  Object.assign(cluster.simulation.variables, new SimS3(cluster.simulation).variables)
  const { key } = await site.run(client.files.put(Buffer.alloc(540_000, 'in the bucket')))
  await site.run(cluster.restart(0, { files: 's3://acme/files' }))
  const moved = () => cluster.node(0).context.reports.status().files?.progress?.files
  while (moved() !== 1) await cluster.advance(2_000)
  const expected = await site.contents()
  await site.backUp({ leavesFilesInPlace: isInPlace })

  const removal = jest.spyOn(Uploads.prototype, 'remove').mockRejectedValue(new Error('killed'))
  await site.run(client.files.delete(key)).finally(() => removal.mockRestore())
  const { changes } = await site.restore()
  expect([changes.files.added, changes.bytes]).toEqual([1, isInPlace ? 0 : 540_000])

  const store = controlOf(client).fileStore()
  const wallMs = store.wallMs() + DAY_MS
  await site.run(new Files(Object.assign(Object.create(store), { wallMs: () => wallMs })).sweep())
  expect(await site.contents()).toEqual(expected)
})
