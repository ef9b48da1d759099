import type { Timers } from '@cassiopeia/env'
import {
  OutputBudget,
  type OutputHolder,
  OutputShare,
} from '../../../src/base/transport/output-budget'

const KIB = 1024
const MIB = 1024 * KIB

/** A connection whose reader takes what it is told to. */
class Reader implements OutputHolder {
  readonly connection = { bufferedBytes: 0, sentBytes: 0 }
  readonly share: OutputShare
  woken = 0
  dropped = 0

  constructor(budget: OutputBudget, pauseBytes = 8 * MIB) {
    this.share = new OutputShare(budget, this, pauseBytes)
  }

  trim(): void {
    this.share.trim(this.connection.bufferedBytes)
  }

  goOn(): void {
    this.woken += 1
  }

  onStalled(): void {
    this.dropped += 1
    this.take(0)
    this.share.close()
  }

  /** An answer that can be sent at once. */
  answer(bytes: number): boolean {
    const { bufferedBytes } = this.connection
    if (!this.share.admits(bufferedBytes + bytes, bufferedBytes)) return false
    this.connection.bufferedBytes += bytes
    return true
  }

  take(bytes: number): void {
    this.connection.bufferedBytes -= bytes
    this.connection.sentBytes += bytes
    this.trim()
  }
}

class ManualTimers implements Timers {
  private due: (() => void)[] = []

  after(_delayMs: number, run: () => void) {
    this.due.push(run)
    return { cancel: () => {} }
  }

  soon(run: () => void): void {
    run()
  }

  /** @returns whether there was anything to do. */
  fire(): boolean {
    const due = this.due.splice(0)
    for (const run of due) run()
    return due.length > 0
  }
}

function world(bytesMax: number) {
  const timers = new ManualTimers()
  return { timers, budget: new OutputBudget(bytesMax, timers) }
}

describe('output budget', () => {
  test('output budget: many clients that do not read: their buffers stay within the budget', () => {
    const { budget } = world(32 * MIB)
    const readers = Array.from({ length: 100 }, () => new Reader(budget))
    for (const reader of readers) for (let i = 0; i < 20; i += 1) reader.answer(MIB)
    const held = readers.reduce((sum, { connection }) => sum + connection.bufferedBytes, 0)
    expect(held).toBeLessThanOrEqual(32 * MIB)
    expect(held).toBeGreaterThan(24 * MIB)
    // The first to come have not taken all of it.
    expect(Math.max(...readers.map(({ connection }) => connection.bufferedBytes))).toBe(2 * MIB)
    const holding = readers.filter(({ connection }) => connection.bufferedBytes > 0)
    expect(holding.length).toBeGreaterThan(9)
  })

  test('output budget: a lease for the first answer: later ones take it only below half', () => {
    const { budget } = world(4 * MIB)
    const shares = Array.from({ length: 4 }, () => new Reader(budget).share)
    for (const share of shares.slice(0, 2)) expect(share.admits(MIB, 0)).toBe(true)
    expect(shares[0]!.admitsEarly(MIB)).toBe(true)
    for (const share of shares.slice(2)) expect(share.admits(MIB, 0)).toBe(true)
    expect(shares.map((share) => share.admitsEarly(MIB))).toEqual([false, false, false, false])
  })

  test('output budget: full of answers that wait for earlier ones: one of those goes on', () => {
    const { budget, timers } = world(4 * MIB)
    const readers = [new Reader(budget), new Reader(budget)]
    for (const reader of readers) {
      reader.trim = () => reader.share.trim(2 * MIB)
      reader.trim()
    }
    const admitted = () => readers.map(({ share }) => share.admits(3 * MIB, 0))
    expect(admitted()).toEqual([false, false])
    timers.fire()
    expect(readers.map(({ woken }) => woken)).toEqual([1, 0])
    expect(admitted()).toEqual([true, false])
    expect(readers[0]!.share.admits(4 * MIB, 0)).toBe(false)
  })

  test('output budget: small answers: need no budget', () => {
    const { budget, timers } = world(MIB)
    const [large, small] = [new Reader(budget), new Reader(budget)]
    expect([large.answer(MIB), small.answer(8 * KIB), small.answer(MIB)]).toEqual([
      true,
      true,
      false,
    ])
    expect(budget.bytes).toBe(MIB - 8 * KIB)
    expect(timers.fire()).toBe(true)
  })

  test('output budget: an answer larger than the budget: is admitted when the budget is unused', () => {
    const { budget } = world(MIB)
    const [first, second] = [new Reader(budget), new Reader(budget)]
    expect([first.answer(4 * MIB), second.answer(4 * MIB)]).toEqual([true, false])
    first.take(4 * MIB)
    expect([second.woken, second.answer(4 * MIB)]).toEqual([1, true])
  })

  test('output budget: a client waits: clients that read nothing are dropped, and slow readers are not', () => {
    const { budget, timers } = world(4 * MIB)
    const [deaf, slow, late] = [new Reader(budget), new Reader(budget), new Reader(budget)]
    expect([deaf.answer(2 * MIB), slow.answer(2 * MIB), late.answer(MIB)]).toEqual([
      true,
      true,
      false,
    ])
    for (let look = 0; look < 20 && late.woken === 0; look += 1) {
      slow.take(10)
      timers.fire()
    }
    expect([deaf.dropped, slow.dropped, late.woken]).toEqual([1, 0, 1])
    expect(late.answer(MIB)).toBe(true)
  })

  test('output budget: no client waits: none is dropped, and no timer runs', () => {
    const { budget, timers } = world(4 * MIB)
    const deaf = new Reader(budget)
    deaf.answer(3 * MIB)
    expect(timers.fire()).toBe(false)
    expect(deaf.dropped).toBe(0)
  })

  test('output budget: answers that wait for others: leave half of it to those that can be sent', () => {
    const { budget } = world(4 * MIB)
    const [first, second] = [new Reader(budget), new Reader(budget)]
    expect(first.share.admitsPart(2 * MIB)).toBe(true)
    expect(second.share.admitsPart(MIB)).toBe(false)
    expect(second.answer(MIB)).toBe(true)
  })

  test('output budget: closed connections: hold no budget, and their requests reserve none', () => {
    const { budget } = world(MIB)
    const gone = new Reader(budget)
    gone.answer(MIB)
    gone.share.close()
    expect([gone.answer(10 * MIB), budget.bytes]).toEqual([true, 0])
    gone.share.trim(MIB)
    expect(budget.bytes).toBe(0)
  })
})

test('output budget: a woken connection closes without taking memory: the next is woken', () => {
  const timers = new ManualTimers()
  const budget = new OutputBudget(2 * MIB, timers)
  const make = () => new Reader(budget)
  const [holder, first, second] = [make(), make(), make()]
  holder.answer(2 * MIB)
  expect([first.answer(MIB), second.answer(MIB)]).toEqual([false, false])
  holder.take(1.5 * MIB)
  first.share.close()
  expect([first.woken, second.woken]).toEqual([1, 0])
  timers.fire()
  expect(second.woken).toBe(1)
})
