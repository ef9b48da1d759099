import { CELL_HEADER_BYTES, cellBytes, writeCell } from '@cassiopeia/protocol'
import { Backlogs, type WatchBatch, Watcher } from '../../../src/replication/watch/watcher'

const cursorOf = (sinceMs: number) => ({ sinceMs, nodes: new Map() })
const gap = { type: 'gap', reason: 'a test' } as const

describe('watcher', () => {
  test('watcher: cursors without changes: only the last one is kept for a slow reader', () => {
    const watcher = new Watcher(cursorOf(0), new Backlogs(), () => {})
    const held = () => (watcher as unknown as { waiting: unknown[] }).waiting.length
    for (let i = 1; i <= 1_000; i += 1) watcher.report({ events: [], cursor: cursorOf(i) })
    expect(held()).toBe(0)
    watcher.report({ events: [gap], cursor: cursorOf(1_000) })
    for (let i = 1_001; i <= 2_000; i += 1) watcher.report({ events: [], cursor: cursorOf(i) })
    expect(held()).toBe(1)
    expect(watcher.take()).toEqual({ events: [gap], cursor: cursorOf(2_000) })
    expect(watcher.take()).toEqual({ events: [], cursor: cursorOf(2_000) })
  })
  test('watcher: the queues exceed their shared limit: the slowest reader gets a gap', () => {
    const backlogs = new Backlogs(100_000)
    const open = () => new Watcher(cursorOf(0), backlogs, () => {})
    const swift = open()
    const slow = [open(), open(), open()]
    for (let ms = 1; ms <= 200; ms += 1) {
      // Each follows other keys: nothing is shared.
      for (const watcher of [swift, ...slow]) watcher.report(batchOf(1_000, ms))
      expect(swift.take().events).toHaveLength(1)
      expect(backlogs.bytes).toBeLessThanOrEqual(100_000)
    }
    for (const watcher of slow) {
      const { events, cursor } = watcher.take()
      expect(events[0]).toMatchObject({ type: 'gap' })
      expect(events.slice(1).every(({ type }) => type === 'change')).toBe(true)
      expect(cursor).toEqual(cursorOf(200))
    }
    expect(backlogs.bytes).toBe(0)
  })

  test('watcher: a change queued for several readers counts once, and not for closed ones', () => {
    const backlogs = new Backlogs(100_000)
    const watchers = Array.from(
      { length: 1_000 },
      () => new Watcher(cursorOf(0), backlogs, () => {}),
    )
    for (let ms = 1; ms <= 50; ms += 1) {
      const batch = batchOf(1_000, ms)
      for (const watcher of watchers) watcher.report(batch)
    }
    expect(backlogs.bytes).toBeGreaterThan(50_000)
    expect(backlogs.bytes).toBeLessThan(100_000)
    const others = watchers.slice(1)
    const last = watchers[0]!
    for (const watcher of others) watcher.close()
    expect(backlogs.bytes).toBeGreaterThan(50_000)
    last.close()
    expect(backlogs.bytes).toBe(0)
    // Whoever has ended it gets the rest.
    expect(last.take().events).toHaveLength(50)
    expect(() => last.take()).toThrow('the watch has ended')
    expect(backlogs.bytes).toBe(0)
  })

  test('watcher: dropped while its reader is busy: the reader gets the gap with its next read', () => {
    const watcher = new Watcher(cursorOf(0), new Backlogs(100), () => {})
    watcher.report(batchOf(1_000, 1))
    let isReady = false
    watcher.whenReady(() => {
      isReady = true
    })
    expect(isReady).toBe(true)
    expect(watcher.take()).toMatchObject({ events: [{ type: 'gap' }], cursor: cursorOf(1) })
  })
})

function batchOf(bytes: number, ms: number): WatchBatch {
  const cell = Buffer.alloc(cellBytes(1, bytes - CELL_HEADER_BYTES))
  writeCell(cell, 0, Buffer.from('k'), Buffer.alloc(bytes - CELL_HEADER_BYTES), 0, 0)
  return { events: [{ type: 'change', cell, isOverwritten: false }], cursor: cursorOf(ms) }
}
