import { byTier, deepTest } from '../../../../../test/tiers'
import { openStore } from '../../../src'
import { simulate } from '../../support'

const KIB = 1024
const DISK_BYTES = 25 * KIB * KIB
/** A memtable is a twelfth of the disk, so it has to be flushed early too. */
const OPTIONS = {
  directory: '/data',
  memtableBytes: 2_048 * KIB,
  tableBytes: 640 * KIB,
  diskReserveBytes: 512 * KIB,
}

/** Fills a store, and overwrites random keys as fast as it takes them. */
function overwrite(valueBytes: number, dataShare: number, quotaBytes = DISK_BYTES) {
  const { sim, node } = simulate(1)
  const random = sim.random('values')
  const noise = Buffer.from(random.bytes(KIB * KIB))
  node.disk.faults.quotaBytes = quotaBytes
  return sim.run(async () => {
    const store = await openStore(OPTIONS, node.ports)
    const keys = Math.floor((DISK_BYTES * dataShare) / (valueBytes + 50))
    const batch = Math.ceil((100 * KIB) / valueBytes)
    let refused = 0
    const write = async (count: number, keyOf: (i: number) => number) => {
      for (let done = 0; done < count; done += batch) {
        const sets = Array.from({ length: batch }, (_, i) => {
          const from = Math.floor(random.unit() * (noise.length - valueBytes))
          return store.set(`k${keyOf(done + i)}`, noise.subarray(from, from + valueBytes))
        })
        for (const set of await Promise.allSettled(sets)) {
          if (set.status === 'fulfilled') continue
          expect(set.reason.code).toBe('CASSIO_DISK_FULL')
          refused += 1
        }
      }
    }
    await write(keys, (i) => i % keys)
    await write(byTier(0.4, 2) * keys, () => Math.floor(random.unit() * keys))
    const { bytesCompacted } = store.stats()
    await store.close()
    return { refused, bytesCompacted }
  })
}

test.each([
  ['tables', 2_000],
  ['value files', 16_000],
])(
  'tight disk: values in %s take 80 %, and are overwritten: no write is refused',
  async (_, bytes) => {
    expect((await overwrite(bytes, 0.8)).refused).toBe(0)
  },
)

deepTest(
  'tight disk: the data takes a quarter: merges write about as much as without a limit',
  async () => {
    const [limited, unlimited] = [
      await overwrite(2_000, 0.25),
      await overwrite(2_000, 0.25, 2 ** 40),
    ]
    expect(limited.bytesCompacted).toBeLessThan(unlimited.bytesCompacted * 1.1)
  },
)

test('tight disk: the data does not fit: writes are refused, and do not hang', async () => {
  expect((await overwrite(16_000, 1.1)).refused).toBeGreaterThan(0)
})
