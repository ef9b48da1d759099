import { deepTest } from '../../../../test/tiers'
import { fill, SECRET, Site } from './world'

const node = { secret: SECRET }
const values = (site: Site) => fill(site, 'default', 100, 'x'.repeat(100_000))
const files = (site: Site) =>
  site.run(Promise.all(['a', 'b'].map((text) => site.client.files.put(Buffer.alloc(5e6, text)))))

/** Backs up what `store` writes, and restores it into a new cluster. */
async function restoreOver(link: object, store: typeof values, timeoutMs?: number) {
  await using old = await Site.start(1, { node })
  await store(old)
  await old.backUp()
  await using site = await Site.start(2, { node }, old)
  site.cluster.simulation.setLink(link)
  await site.restore({ timeoutMs })
  site.cluster.simulation.setLink({ bytesPerMs: 125_000 })
  expect(await site.contents()).toEqual(await old.contents())
}

test('restore: large values at 300 kB/s: it ends', () => restoreOver({ bytesPerMs: 300 }, values))

deepTest('restore: large files at 1 MB/s: it ends', () => restoreOver({ bytesPerMs: 1_000 }, files))

deepTest('restore: large files at 500 kB/s: it gives up', async () => {
  await expect(restoreOver({ bytesPerMs: 500 }, files)).rejects.toMatchObject({
    code: expect.stringMatching(/TIMEOUT|OVERLOADED/),
  })
})

deepTest('restore: large files at 500 kB/s, with a long timeout: it ends', () =>
  restoreOver({ bytesPerMs: 500 }, files, 60_000),
)
