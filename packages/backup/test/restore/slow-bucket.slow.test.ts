import { CassioError } from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import type { SavedPoint } from '../../src'
import { SECRET, Site } from './world'

type Read = (chunks: AsyncIterable<Buffer>, site: Site) => AsyncGenerator<Buffer, void>
const node = { secret: SECRET }

/** Restores files whose chunks pass through `read`. @returns the duration in milliseconds. */
async function restoreFiles(count: number, size: number, read: Read): Promise<number> {
  await using old = await Site.start(1, { node })
  for (let i = 0; i < count; i += 1) {
    await old.run(old.client.files.put(Buffer.alloc(size, `${i} `)))
  }
  await old.backUp()
  await using site = await Site.start(2, { node }, old)
  const alter = (point: SavedPoint): SavedPoint => ({
    ...point,
    chunksOf: (upload) => read(point.chunksOf(upload), site),
  })
  const { clock } = site.cluster.clientPorts()
  const startMs = clock.monotonicMs()
  await site.restore({ alter })
  const durationMs = clock.monotonicMs() - startMs
  expect(await site.contents()).toEqual(await old.contents())
  return durationMs
}

deepTest('restore: the bucket takes 2 to 4 s for each file: many are read at a time', async () => {
  let reads = 0
  const durationMs = await restoreFiles(40, 300_000, async function* (chunks, { cluster }) {
    await cluster.simulation.sleep(2_000 + ((++reads * 773) % 2_000))
    yield* chunks
  })
  expect(durationMs).toBeLessThan(15_000)
})

test('restore: a repeated upload fails before it has caught up: it is retried', async () => {
  const failingChunks = [9, 8]
  await restoreFiles(1, 5e6, async function* (chunks, { cluster }) {
    let left = failingChunks.shift() ?? Number.POSITIVE_INFINITY
    for await (const chunk of chunks) {
      if (left-- === 0) throw new CassioError('CASSIO_UNAVAILABLE', 'a short outage')
      await cluster.simulation.sleep(10_000)
      yield chunk
    }
  })
})
