import { storedList } from '@cassiopeia/collections'
import { chunkKey, decodeFile, fileKey } from '@cassiopeia/files'
import { COLOCATED_KEY_PREFIX, ConsistencyLevel, cellKey } from '@cassiopeia/protocol'
import type { SavedPoint } from '../../src'
import { dataType, inSmallPages, prove, Site } from './world'

test('backup: a file lacks a chunk, and a datacenter is away: it goes on, and a restore mends it', async () => {
  const datacenters = { east: 1, west: 1 }
  await using site = await Site.start(1, {
    datacenters,
    node: { valueBytesMax: 4_096, home: 'east' },
  })
  const { client } = site
  const { key } = await site.run(client.files.put(Buffer.alloc(10_000, 'chunks ')))
  const expected = await site.contents()
  site.cluster.kill(site.cluster.nodesIn('west')[0]!)
  const record = await site.run(client.get<Buffer>(fileKey(Buffer.from(key, 'hex'))))
  const chunk = chunkKey(decodeFile(record!).upload, 1)

  await site.run(client.del(chunk))
  expect((await site.backUp()).leftOut.damaged).toEqual([key])

  await site.run(client.set(chunk, Buffer.alloc(10_000, 'chunks ').subarray(4_096, 8_192)))
  await site.backUp()
  await site.run(client.del(chunk))
  await site.restore({ isHomeOnly: true })
  expect(await site.contents()).toEqual(expected)
})

test('backup: a damaged file gets its chunk back: increments warn until then, and then save it', async () => {
  await using site = await Site.start(2, { node: { valueBytesMax: 4_096, repairLagMs: 100 } })
  const { client } = site
  const content = Buffer.alloc(4_000, 'chunk ')
  const { key } = await site.run(client.files.put(content))
  const expected = await site.contents()
  const record = await site.run(client.get<Buffer>(fileKey(Buffer.from(key, 'hex'))))
  const chunk = chunkKey(decodeFile(record!).upload, 0)
  await site.run(client.del(chunk))
  await prove(site)
  await site.backUp()
  const warned = await site.backUp()
  await site.run(client.set(chunk, content))
  expect((await site.backUp()).point.number).toBe(2)
  await site.run(client.files.delete(key))
  await site.restore()
  expect(await site.contents()).toEqual(expected)
  expect(warned.leftOut.damaged).toEqual([key])
})

/** The point of a cluster that had lost the elements of its collections. */
function withoutElements(point: SavedPoint): SavedPoint {
  async function* cells(options?: Parameters<SavedPoint['cells']>[0]) {
    for await (const page of inSmallPages(point).cells(options)) {
      if (!page.cells.includes(COLOCATED_KEY_PREFIX)) yield page
    }
  }
  return { ...point, cells }
}

test('restore: a collection was damaged when it was saved: it is named, and the rest returns', async () => {
  await using site = await Site.start(3, { node: { smallCollectionBytesMax: 0 } })
  const { client } = site
  const { key } = await site.run(async () => {
    const staged = client.stage('list')
    await staged.append(dataType(storedList([Buffer.alloc(50_000), Buffer.alloc(50_000)])))
    await staged.commit()
    return client.files.put('file')
  })
  await site.backUp()
  const expected = await site.contents()
  await site.run(client.files.delete(key))
  await site.run(client.set('later', 1))
  const { changes } = await site.restore({ alter: withoutElements })
  expect(changes.leftOut.collections).toEqual([{ keyspace: 'default', key: 'list' }])
  expect(await site.contents()).toEqual(expected)
})

test('restore: a collection has lost elements in two datacenters: it is mended', async () => {
  const datacenters = { east: 1, west: 1 }
  await using site = await Site.start(4, {
    datacenters,
    node: { smallCollectionBytesMax: 0, home: 'east' },
  })
  const { client } = site
  await site.run(async () => {
    const staged = client.stage('list')
    const page = dataType(storedList([Buffer.alloc(50_000), Buffer.alloc(50_000)]))
    for (let pages = 0; pages < 4; pages += 1) await staged.append(page)
    await staged.commit()
  })
  await site.backUp()
  const expected = await site.contents()
  const elements: Buffer[] = []
  const alter = (point: SavedPoint): SavedPoint => ({
    ...point,
    async *cells(options) {
      for await (const page of inSmallPages(point).cells(options)) {
        const key = Buffer.from(cellKey(page.cells, 0))
        if (key.includes(COLOCATED_KEY_PREFIX) && page.cells.length > 50_000) elements.push(key)
        yield page
      }
    },
  })
  await site.restore({ alter, isDryRun: true })
  const { keyService } = site.cluster.node(0).context
  for (const key of elements) await site.run(keyService.write(key, null, ConsistencyLevel.ALL))
  // Running nodes still have the elements in memory.
  for (const i of [0, 1]) await site.run(site.cluster.restart(i))
  await site.cluster.advance(10_000)
  await expect(site.run(client.has('list'))).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  await site.restore()
  expect(await site.contents()).toEqual(expected)
})

test.each(['missing', 'changed'])(
  'restore: the copy of a file that all points share is %s: the rest returns',
  async (fault) => {
    await using site = await Site.start(4, { node: { valueBytesMax: 4_096 } })
    const { client, bucket } = site
    await site.run(client.files.put(Buffer.alloc(10_000, 'lost ')))
    await site.backUp()
    const copy = [...bucket.objects.keys()].find((name) => name.includes('uploads/'))!
    await site.run(client.set('key', 'value'))
    await site.run(client.files.put(Buffer.alloc(10_000, 'intact ')))
    await site.backUp()
    if (fault === 'missing') bucket.objects.delete(copy)
    else bucket.objects.get(copy)![9]! ^= 1
    await using fresh = await Site.start(5, {}, site)
    const { changes } = await fresh.restore()
    expect(changes).toMatchObject({
      keys: { added: 1 },
      files: { added: 1 },
      leftOut: { files: 1 },
    })
    const expected = await site.contents()
    await site.restore()
    expect(await site.contents()).toEqual(expected)
  },
)

test('restore: the copy of a file is missing: proposes an earlier point, unless --at is exact', async () => {
  await using site = await Site.start(6, { node: { valueBytesMax: 4_096 } })
  const { client, bucket } = site
  const earlier = (await site.backUp()).point
  await site.run(client.files.put(Buffer.alloc(10_000, 'lost ')))
  const { name, takenAtMs } = (await site.backUp()).point
  bucket.objects.delete([...bucket.objects.keys()].find((each) => each.includes('uploads/'))!)
  expect((await site.restore({ atMs: takenAtMs })).point.name).toBe(name)
  expect((await site.restore()).point.name).toBe(earlier.name)
})
