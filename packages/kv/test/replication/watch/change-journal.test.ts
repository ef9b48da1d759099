import { Simulation } from '@cassiopeia/env'
import { WriteMode } from '@cassiopeia/protocol'
import { LoopTime } from '../../../src/base/transport/loop-time'
import { ChangeJournal } from '../../../src/replication/watch/change-journal'
import { cellOf } from '../../node/wire-client'

const filter = { prefix: Buffer.alloc(0) }
const sink = { onWritten() {}, onWriteFailed() {} }

describe('change journal', () => {
  test('change journal: no reader is left: nothing is kept', async () => {
    const simulation = new Simulation({ seed: 'change journal' })
    const { clock, timers, random } = simulation.process('node').ports
    const journal = new ChangeJournal(timers, new LoopTime(clock), random)
    const { next } = await journal.answer({ filter, waitMs: 0 })
    for (let i = 1; i <= 100; i += 1) {
      const cell = cellOf('k', 'x'.repeat(1_000), `${i}-0-0000000000000001`)
      journal.noting(WriteMode.write, cell, 0, sink).onWritten(0, undefined, 0)
    }
    const answer = await journal.answer({ filter, from: next, waitMs: 0 })
    expect([answer.marks.length, answer.isCutOff]).toEqual([100, undefined])
    await simulation.advance(120_000)
    const { isWatched, order, bytes } = journal as unknown as Record<string, unknown>
    expect({ isWatched, order, bytes }).toEqual({ isWatched: false, order: [], bytes: 0 })
  })

  test('change journal: rare small changes on a busy node: they hold little more than their size', async () => {
    const { clock, timers, random } = new Simulation({ seed: 'pool' }).process('node').ports
    const journal = new ChangeJournal(timers, new LoopTime(clock), random)
    const add = jest.spyOn(journal.recorderFor(filter), 'add')
    let bytes = 0
    for (let i = 1; i <= 1_000; i += 1) {
      const cell = cellOf('k', 'x'.repeat(i % 100), `${i}-0-0000000000000001`)
      journal.noting(WriteMode.write, cell, 0, sink).onWritten(0, undefined, 0)
      expect(add.mock.lastCall![0].cell).toEqual(cell)
      bytes += cell.length
      // Other requests use up the rest of Node's pool.
      for (let other = 0; other < 8; other += 1) Buffer.allocUnsafe(Buffer.poolSize / 8)
    }
    const held = new Set(add.mock.calls.map(([{ cell }]) => cell.buffer))
    expect([...held].reduce((sum, each) => sum + each.byteLength, 0)).toBeLessThan(2 * bytes)
    journal.close()
  })

  test('change journal: asked after it was closed: refuses, and starts no timer', async () => {
    const { clock, timers, random } = new Simulation({ seed: 'closed' }).process('node').ports
    const after = jest.spyOn(timers, 'after')
    const journal = new ChangeJournal(timers, new LoopTime(clock), random)
    journal.close()
    const answer = journal.answer({ filter, waitMs: 0 })
    await expect(answer).rejects.toMatchObject({ code: 'CASSIO_CLOSED' })
    expect(after).not.toHaveBeenCalled()
  })
})
