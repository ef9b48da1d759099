import { randomBytes } from 'node:crypto'
import { openBucket } from '@cassiopeia/bucket'
import { forEachLimited, nodePortsWithHttp } from '@cassiopeia/env'
import { all, compareWithModel } from '../../packages/bucket/test/model'
import { Cleanup, seededRandom } from '../integration/world'
import { byTier } from '../tiers'
import { startSeaweed, testWithSeaweed } from './seaweed'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

testWithSeaweed('s3: a real server: signatures, ranges, pages and errors', async () => {
  const seaweed = await startSeaweed(cleanup)
  const ports = nodePortsWithHttp()
  const open = (address: string, more = {}) =>
    openBucket(address, ports, { variables: { ...seaweed.variables, ...more } })
  const bucket = open('s3://acme/a prefix+ü')
  // SeaweedFS goes on listing a folder after its last object was deleted.
  await compareWithModel(bucket, seededRandom('s3').u32(), byTier(60, 200), {
    listsEmptyFolders: true,
  })

  const pack = randomBytes(byTier(2, 16) * 1024 * 1024)
  await bucket.put('pack', pack)
  expect((await bucket.get('pack'))!.equals(pack)).toBe(true)

  const chosen = { CASSIO_S3_STORAGE_CLASS: 'STANDARD_IA', CASSIO_S3_ENCRYPTION: 'AES256' }
  await open('s3://acme', chosen).put('chosen', pack)
  expect((await open('s3://acme').get('chosen'))!.equals(pack)).toBe(true)

  const names = Array.from({ length: 1_010 }, (_, i) => `many/${i}`)
  const put = (name: string) => bucket.put(name, Buffer.of())
  expect(await forEachLimited(names.values(), 8, put)).toEqual([])
  expect((await all(bucket.list('many/'))).map(({ name }) => name).sort()).toEqual(names.sort())

  const wrongKey = open('s3://acme', { AWS_SECRET_ACCESS_KEY: 'wrong' })
  await expect(wrongKey.get('pack')).rejects.toThrow(/SignatureDoesNotMatch/)
  await expect(open('s3://missing').get('pack')).rejects.toThrow(/NoSuchBucket/)
  await seaweed.pause()
  await expect(bucket.get('pack', { timeoutMs: 100 })).rejects.toMatchObject({
    code: 'CASSIO_BUCKET_UNAVAILABLE',
  })
})
