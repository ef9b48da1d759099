import type { SimProcess, Simulation } from '@cassiopeia/env'
import { DiskSpaceMonitor } from '../../../src/engine/budgets/disk-space'
import { plant, simulate } from '../../support'

const MIB = 1024 * 1024

/** A disk that contains files of 10 MiB. */
async function world(): Promise<{ sim: Simulation; node: SimProcess }> {
  const made = simulate(1)
  await made.sim.run(() => made.node.ports.disk.makeDirectory('/data'))
  await plant(made.sim, made.node, '/data/ballast', Buffer.alloc(10 * MIB))
  return made
}

function setFree(node: SimProcess, bytes: number): void {
  node.disk.faults.quotaBytes = 10 * MIB + bytes
}

describe('space watch', () => {
  test('space watch: less than the reserve is free: reports full, and polls until there is more', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    await sim.run(watch.measure())
    expect(watch.full).toBe(false)
    await sim.run(watch.whenFree())
    setFree(node, 4 * MIB - 1)
    await sim.run(watch.measure())
    expect(watch.full).toBe(true)
    let told = false
    void watch.whenFree().then(() => {
      told = true
    })
    // The watch leaves this state only with a margin, so that it does not alternate between the
    // two.
    setFree(node, 4.5 * MIB)
    await sim.advance(5_000)
    expect(watch.full).toBe(true)
    setFree(node, 5 * MIB)
    await sim.advance(1_100)
    expect([watch.full, told]).toEqual([false, true])
    const lines = node.logLines().map(({ event }) => event)
    expect(lines.filter((line) => line.startsWith('the disk'))).toHaveLength(2)
  })

  test('space watch: removals wait for their flush: they leave twice their size for it', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    let [freeBytes, removedBytes] = [3.5 * MIB, 0]
    watch.unflushedBytes = () => removedBytes
    for (;;) {
      setFree(node, freeBytes)
      await sim.run(watch.measure())
      if (!watch.takes(10_000, true)) break
      watch.spend(10_000)
      ;[freeBytes, removedBytes] = [freeBytes - 10_000, removedBytes + 10_000]
    }
    expect(removedBytes).toBeGreaterThan(MIB)
    expect(freeBytes).toBeGreaterThanOrEqual(2 * removedBytes)
    watch.close()
  })

  test('space watch: free bytes: come from the last check, which a later call repeats', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    setFree(node, 8 * MIB)
    await sim.run(watch.measure())
    setFree(node, 6 * MIB)
    expect(watch.freeBytes).toBe(8 * MIB)
    await sim.advance(11_000)
    expect(watch.freeBytes).toBe(8 * MIB)
    await sim.advance(100)
    expect(watch.freeBytes).toBe(6 * MIB)
    watch.close()
  })

  test('space watch: no reserve: full after a failed write, until a megabyte is free', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 0, node.ports)
    setFree(node, 0)
    await sim.run(watch.measure())
    watch.spend(100 * MIB)
    await sim.advance(5_000)
    expect(watch.full).toBe(false)
    watch.noteFull()
    expect(watch.full).toBe(true)
    setFree(node, MIB - 1)
    await sim.advance(5_000)
    expect(watch.full).toBe(true)
    setFree(node, MIB)
    await sim.advance(1_100)
    expect(watch.full).toBe(false)
  })

  test('space watch: bytes are written: checks only occasionally', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    const before = node.disk.ioCalls
    for (let i = 0; i < 15; i += 1) watch.spend(MIB)
    await sim.advance(10)
    expect(node.disk.ioCalls - before).toBe(1)
    setFree(node, MIB)
    watch.spend(MIB)
    await sim.advance(10)
    expect(watch.full).toBe(true)
  })

  test('space watch: a disk that reports no free space figure: counts as free', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    watch.noteFull()
    node.disk.faults.failProbability = 1
    await sim.advance(1_100)
    expect(watch.full).toBe(false)
    expect(node.logLines().some(({ event }) => event === 'free space unknown')).toBe(true)
  })

  test('space watch: closed: releases the waiters, and stops checking', async () => {
    const { sim, node } = await world()
    const watch = new DiskSpaceMonitor('/data', 4 * MIB, node.ports)
    watch.noteFull()
    const waiting = watch.whenFree()
    watch.close()
    await sim.run(waiting)
    const before = node.disk.ioCalls
    watch.noteFull()
    await sim.run(watch.measure())
    await sim.run(watch.whenFree())
    await sim.advance(5_000)
    expect(node.disk.ioCalls).toBe(before)
  })
})
