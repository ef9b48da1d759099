import { Simulation } from '@cassiopeia/env'
import { openStore } from '@cassiopeia/storage'
import { Compactor } from '../../packages/storage/src/engine/compact/compactor'
import { replace } from './planted/planted-bug'
import { picker, testWorkloads, type Workload } from './small-workload'

const GROUP_BYTES = 240_000
const TTL_MS = 60_000
const RECOVERY_MS = 180_000

/**
 * A store's disk is full. About a third of its data or more has expired or was deleted, and there
 * is room for a merge. The store must free that data by itself, and keep the rest.
 */
const playFullDisk: Workload = (seed) => {
  const pick = picker(seed, 'space')
  const simulation = new Simulation({ seed })
  const { disk, ports } = simulation.process('store')
  const random = simulation.random('values')
  const fates = ['lasts', pick(['lasts', 'expires', 'is deleted']), pick(['expires', 'is deleted'])]
  const [valueBytes, isCompacted] = [pick([500, 3_000]), pick([true, false])]
  const sizes = { memtableBytes: 131_072, tableBytes: 32_768, diskReserveBytes: 0 }
  const keysOf = (group: number) =>
    Array.from({ length: GROUP_BYTES / valueBytes }, (_, i) => `${i}-${group}`)
  const usedBytes = () => disk.paths().reduce((sum, path) => sum + disk.peek(path).length, 0)
  return simulation.run(async () => {
    const store = await openStore({ directory: '/data', ...sizes }, ports)
    for (const [group, fate] of fates.entries()) {
      const terms = fate === 'expires' ? { ttlMs: TTL_MS } : {}
      await Promise.all(keysOf(group).map((key) => store.set(key, random.bytes(valueBytes), terms)))
    }
    if (isCompacted) await store.compact()
    const deleted = fates.flatMap((fate, group) => (fate === 'is deleted' ? keysOf(group) : []))
    await Promise.all(deleted.map((key) => store.del(key)))
    await store.flush()
    const fullBytes = usedBytes()
    // Flushed tables overlap, so a merge can remove none of them before it has written all it keeps.
    const roomBytes = (isCompacted ? 1 : 2.5) * GROUP_BYTES
    disk.faults.quotaBytes = fullBytes + roomBytes
    const refused = store.set('refused', Buffer.alloc(fullBytes + roomBytes))
    await expect(refused).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
    await simulation.sleep(RECOVERY_MS)
    const lasting = fates.flatMap((fate, group) => (fate === 'lasts' ? keysOf(group) : []))
    const found = (await store.getMany(lasting)).filter((value) => value !== undefined)
    const keptBytes = usedBytes()
    const { diskFull } = store.stats()
    await store.close()
    const scene = `${fates.join(', ')}; values of ${valueBytes} bytes; compacted: ${isCompacted}`
    if (found.length < lasting.length) return `acknowledged-write-lost: ${scene}`
    // Once the disk is no longer full, a table stays until half of it has expired.
    const marginBytes = diskFull ? GROUP_BYTES / 2 : GROUP_BYTES
    const isFreed = keptBytes < lasting.length * valueBytes + marginBytes
    return isFreed ? undefined : `space-kept: ${keptBytes} of ${fullBytes} bytes: ${scene}`
  })
}

testWorkloads('space', { 'full disk': playFullDisk }, [
  {
    name: 'a disk that stays full gets no full merge',
    workload: 'full disk',
    plant: () =>
      replace(
        Compactor,
        'wake',
        (wake) =>
          function (this: { restedMs: number }) {
            this.restedMs = Number.POSITIVE_INFINITY
            return wake.call(this)
          },
      ),
  },
])
