import { cellKey } from '@cassiopeia/protocol'
import { byTier } from '../../../../test/tiers'
import type { CellStore } from '../../src'
import { digestsIn, request } from '../digest/digest-support'
import { makeCell, openClient, simulate } from '../support'

/** Operations during which the tests close the store. */
const WORKS: Record<string, (store: CellStore, attempt: number) => Promise<unknown>> = {
  snapshot: (store, attempt) => store.snapshot(`/snapshot-${attempt}`),
  'verification and snapshot': async (store, attempt) => {
    const verified = store.flush().then(() => store.verify())
    await Promise.all([store.snapshot(`/snapshot-${attempt}`), verified])
  },
  sync: (store) => store.sync(),
  flush: (store) => store.flush(),
  compact: (store) => store.compact(),
  digest: (store) => store.flush().then(() => digestsIn(store, request(100, 0, [0, 1]))),
}

// A regression test: a snapshot that had just created its directories used the log while the store
// closed it. That failed with EBADF, and the store reported a fatal error.
test('close during snapshot: the log is released once, whenever the folders are created', async () => {
  for (let step = 0; step < 120; step += 1) {
    const { sim, node } = simulate(step)
    await sim.run(async () => {
      let made: () => void = () => {}
      const gate = new Promise<void>((resolve) => {
        made = resolve
      })
      const { disk } = node.ports
      const slow = Object.create(disk, {
        makeDirectory: {
          value: async (path: string) => {
            await disk.makeDirectory(path)
            if (path === '/snapshot/tables') await gate
          },
        },
      })
      const client = await openClient({ ...node.ports, disk: slow }, { sync: 'none' })
      await client.write(makeCell({ key: 'key', ms: 1 }))
      const snapshot = client.store.snapshot('/snapshot').catch((error) => error.code)
      await sim.sleep(20)
      const closed = client.store.close()
      await sim.sleep(step * 0.05)
      made()
      await closed
      expect([undefined, 'CASSIO_CLOSED']).toContain(await snapshot)
    })
  }
})

describe.each(Object.keys(WORKS))('close during %s', (name) => {
  test.each(['group', 'none'] as const)('%s: both succeed, and nothing is lost', async (sync) => {
    for (let seed = 1; seed <= byTier(15, 60); seed += 1) {
      const { sim, node } = simulate(seed)
      const cells = Array.from({ length: 20 }, (_, i) => makeCell({ key: `key-${i}`, ms: 1 + i }))
      await sim.run(async () => {
        const client = await openClient(node.ports, { sync })
        await Promise.all(cells.map((cell) => client.write(cell)))
        const work = WORKS[name]!(client.store, seed).then(
          () => 'done',
          (error: { code: string }) => error.code,
        )
        await sim.sleep(seed * 0.15)
        await client.store.close()
        expect(['done', 'CASSIO_CLOSED']).toContain(await work)
        const again = await openClient(node.ports, { sync })
        for (const cell of cells) expect(again.read(cellKey(cell, 0))).toEqual(cell)
        await again.store.close()
      })
    }
  })
})
