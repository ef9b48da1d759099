import type { Lease } from '@cassiopeia/client'
import { Target } from '../../src/restore/target'
import { Site } from './world'

/** Lets the lease write a new key just before each scan of a restore. Returns these keys. */
function registerBeforeScans(lease: Lease): string[] {
  const written: string[] = []
  const { keys } = Target.prototype
  jest.spyOn(Target.prototype, 'keys').mockImplementation(async function* (this: Target, ...given) {
    written.push(`service/${written.length}`)
    await lease.set(written.at(-1)!, 'up')
    yield* keys.apply(this, given)
  })
  return written
}

afterEach(() => jest.restoreAllMocks())

test('restore: a lease writes keys meanwhile: they are not data, and are not deleted', async () => {
  await using site = await Site.start(1, {})
  const { client } = site
  await site.run(client.set('saved', 1))
  await site.backUp()
  const written = registerBeforeScans(await site.run(client.lease('agent')))
  await site.run(client.set('later', 1))
  await site.restore({ keyspace: 'default' })
  expect(Object.keys(await site.contents()).sort()).toEqual(['saved', ...written])

  await site.run(client.del('saved'))
  expect(await site.restore({ isOnce: true })).toMatchObject({ outcome: 'restored' })
})

test('restore: values that have inherited the fence of a lease: do not become its keys', async () => {
  await using site = await Site.start(2, {})
  const { client } = site
  const keys = ['changed', 'overwritten', 'deleted', 'same']
  const lease = await site.run(client.lease('worker'))
  await site.run(async () => {
    await client.set('other', 1)
    for (const key of keys) {
      await lease.set(key, 0)
      await client.transaction(async (transaction) => transaction.del(key))
      await client.set(key, 1, { ifAbsent: true })
    }
  })
  await site.backUp()
  await site.run(async () => {
    await client.set('changed', 2, { ifPresent: true })
    await client.set('overwritten', 2)
    await client.del('deleted')
  })
  await site.restore()
  await site.run(async () => {
    await lease.release()
    expect(await client.getMany(keys)).toEqual([1, 1, 1, 1])
    for (const key of keys) {
      const late = client.set(key, 3, { fence: lease.fence - 2n })
      await expect(late).rejects.toMatchObject({ code: 'CASSIO_FENCED' })
    }
  })
})
