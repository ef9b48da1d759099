import { httpCall } from '../../../../../test/sim/files/http-call'
import { deepTest } from '../../../../../test/tiers'
import { collect, failure } from '../../../../kv/test/node/support'
import { ask } from '../../protocols/http/http-client'
import { CONTENT, FILES, hashOf, KEY, withWorld } from './bucket-world'

describe('files in a bucket', () => {
  test('files in a bucket: out, read through all doors, deleted, and gone later', async () => {
    await withWorld(3, async (world) => {
      const { cluster, client, s3 } = world
      await cluster.run(client.files.put('x'.repeat(512 * 1024 - 1)))
      await world.moveOut()
      expect([await world.chunks(), s3.objects.size]).toEqual([8, 1])
      expect([...s3.objects.keys()][0]).toMatch(`files/${world.status.clusterId}/`)
      expect(await world.get()).toBe(KEY)
      let [open, most] = [0, 0]
      s3.onRequest = async () => {
        most = Math.max(most, ++open)
        await new Promise<void>((resolve) => cluster.clientPorts('s3').timers.after(50, resolve))
        open -= 1
      }
      expect(hashOf((await ask(cluster, 'GET', `/v1/files/${KEY}`)).body)).toBe(KEY)
      expect(most).toBe(8)
      const headers = { Range: 'bytes=65000-140000' }
      const part = await ask(cluster, 'GET', `/v1/files/${KEY}`, { headers })
      expect([part.status, part.body]).toEqual([206, CONTENT.slice(65_000, 140_001)])
      const metrics = cluster.node(0).context.reports.metrics()
      expect(metrics).toContain(`cassiopeia_bucket_files_bytes{state="stored"} ${CONTENT.length}`)
      await cluster.run(client.files.delete(KEY))
      await world.until(() => world.status.files?.progress?.keptBytes === CONTENT.length)
      expect(s3.objects.size).toBe(1)
      await world.until(() => s3.objects.size === 0)
      expect(world.problems).toBe('')
    })
  })

  deepTest('files in a bucket: flags that differ or are dropped: the setting stays', async () => {
    await withWorld(2, async (world) => {
      const { cluster, s3 } = world
      await world.moveOut()
      await world.restart({ files: 'local' }, [0])
      await world.until(() => world.problems.includes('--files local --files-keep 30d is not in'))
      expect(world.problems).toContain(`cannot use the bucket: ${cluster.contactPoints[1]}`)
      await world.restart({})
      expect(world.problems).toContain(`it has no --files, so it reads files from ${FILES}`)
      expect(world.status.files).toMatchObject({ address: FILES, keepMs: 5_000 })
      expect([await world.chunks(), await world.get()]).toEqual([0, KEY])
      await world.restart({ files: 's3://acme/other/', filesKeep: '1s' })
      const isMoved = () => [...s3.objects.keys()].every((key) => key.startsWith('other/'))
      await world.until(isMoved)
      expect([await world.chunks(), await world.get()]).toEqual([0, KEY])
      await world.restart({ files: 'local', filesKeep: '1s' })
      await world.until(() => s3.objects.size === 0)
      expect([await world.chunks(), await world.get(), world.problems]).toEqual([12, KEY, ''])
    })
  })

  test('files in a bucket: it is down, slow or wrong: clear errors, and uploads go on', async () => {
    await withWorld(1, async (world) => {
      const { cluster, client, s3 } = world
      await world.moveOut()
      const cases = [
        [{ isDown: true }, 'CASSIO_UNAVAILABLE', /the bucket of this file fails: .*acme/],
        [{ delayMsMax: 1e9 }, 'CASSIO_UNAVAILABLE', /the bucket of this file fails: .*acme/],
        [{ expiredKeys: ['simulated'] }, 'CASSIO_UNAVAILABLE', /ExpiredToken/],
        [{ wrongReads: 1 }, 'CASSIO_CORRUPT', /s3:\/\/acme\/files\/.* has wrong bytes/],
      ] as const
      for (const [faults, code, message] of cases) {
        s3.faults = faults
        const error = await failure(world.get())
        expect([error.code, error.message]).toEqual([code, expect.stringMatching(message)])
        expect(world.problems).toContain('downloads fail')
      }
      s3.faults = { isDown: true }
      const call = { method: 'GET', path: `/v1/files/${KEY}` }
      const answer = httpCall(cluster.clientPorts('curl'), cluster.contactPoints[0]!, call)
      expect((await cluster.run(answer))?.status).toBe(503)
      await cluster.run(client.files.put(`${CONTENT}!`))
      await world.until(() => world.status.files?.progress?.waitingFiles === 1)
      expect(await world.chunks()).toBe(12)
      s3.faults = { errors: 0.2, lostAnswers: 0.1, delayMsMax: 500 }
      await world.until(() => world.status.files?.progress?.files === 2)
      expect([await world.chunks(), await world.get()]).toEqual([0, KEY])
    })
  })

  test('files in a bucket: a slow link: an object takes over two minutes, and moves', async () => {
    await withWorld(1, async (world) => {
      world.s3.faults = { bytesPerSecond: CONTENT.length / 125 }
      await world.moveOut()
      expect([await world.chunks(), world.problems]).toEqual([0, ''])
    })
  })

  deepTest('files in a bucket: archived objects: the other files still return', async () => {
    await withWorld(1, async (world) => {
      const { cluster, client, s3 } = world
      await world.moveOut()
      for (const end of '123') await cluster.run(client.files.put(CONTENT + end))
      await world.until(() => world.status.files?.progress?.files === 4)
      // A pass meets files in the order of this list, and gives a bucket up after three failures.
      const last = (await cluster.run(collect(client.files.list()))).at(-1)!.key
      for (const [key, bytes] of s3.objects) if (hashOf(`${bytes}`) !== last) s3.archived.add(key)
      await world.restart({ files: 'local' })
      await world.until(async () => (await world.chunks()) === 12)
      await world.until(() => world.problems.includes('InvalidObjectState'))
    })
  })

  test('files in a bucket: it does not exist: nothing moves', async () => {
    await withWorld(1, async (world) => {
      await world.restart({ files: 's3://typo/files' }, [0])
      await world.until(() => world.problems.includes('it cannot use its --files'))
      expect([world.status.files, world.s3.objects.size]).toEqual([undefined, 0])
    })
  })
})
