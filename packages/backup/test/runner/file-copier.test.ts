import { World } from './world'

test('file copier: an old copy is archived: a full backup replaces it, once', async () => {
  const world = new World()
  world.putFile()
  await world.backUp()
  for (const name of world.names(/uploads\//)) world.s3.archived.add(name)
  const { point, copiedFileBytes } = await world.backUp({ isFull: true })
  expect(copiedFileBytes).toBe(5_000)
  expect(await world.backUp({ isFull: true })).toMatchObject({ copiedFileBytes: 0 })
  for (const name of world.s3.archived) world.s3.objects.delete(name)
  await world.run(() => world.expectRestores(point))
})

test('file copier: the bucket refuses all copies, also new ones: the backup fails', async () => {
  const world = new World()
  world.putFile()
  await world.backUp()
  world.s3.onRequest = ({ key }) => {
    if (key.includes('/uploads/')) world.s3.archived.add(key)
  }
  const refusal = { code: 'CASSIO_BUCKET_REFUSED' }
  await expect(world.backUp({ isFull: true })).rejects.toMatchObject(refusal)
  expect(await world.repository.points(world.cluster.id)).toHaveLength(1)
})

test('file copier: four files need ten minutes on a slow link: the backup ends', async () => {
  const world = new World()
  for (let i = 0; i < 4; i += 1) world.putFile(30_000)
  world.s3.faults.bytesPerSecond = 200
  const { point } = await world.backUp()
  await world.run(() => world.expectRestores(point))
})
