import { ProgressMeter } from '../../../../transfer/src/common/progress'
import { renderTransfer } from '../../../src/output/transfer'

describe('transfer: progress', () => {
  test('rate and time left: count only this run, and are shown a few times a second', () => {
    let nowMs = 1_000
    const shown: string[] = []
    const meter = new ProgressMeter(
      () => nowMs,
      (...progress) => shown.push(renderTransfer(...progress)),
    )
    // Half of it was done by an earlier run.
    meter.update(() => ({ keys: 50_000, bytes: 2 ** 20, share: 0.5 }))
    nowMs += 100
    meter.update(() => ({ keys: 51_000, bytes: 2 ** 20, share: 0.51 }))
    nowMs += 900
    meter.update(() => ({ keys: 60_000, bytes: 2 ** 21, share: 0.6 }))
    expect(shown).toEqual([
      '[############------------]  50%  50,000 keys  1 MiB',
      '[##############----------]  60%  60,000 keys  4s left  10,000/s  2 MiB',
    ])
  })

  test('a slow beginning: has no time left, until a twentieth is done or two minutes have passed', () => {
    const leftAt = (ms: number, share: number) => {
      let nowMs = 1_000
      const shown: (number | undefined)[] = []
      const meter = new ProgressMeter(
        () => nowMs,
        (_, __, leftMs) => shown.push(leftMs && Math.round(leftMs)),
      )
      meter.update(() => ({ keys: 0, bytes: 0, share: 0 }))
      nowMs += ms
      meter.update(() => ({ keys: 1, bytes: 1, share }))
      return shown[1]
    }
    expect([leftAt(5_000, 1e-4), leftAt(5_000, 0.05), leftAt(120_000, 0.01)]).toEqual([
      undefined,
      95_000,
      11_880_000,
    ])
  })

  test('a pipe: has no bar and no time left', () => {
    expect(renderTransfer({ keys: 1, bytes: 10 }, 5, undefined)).toBe('1 key  5/s  10 B')
  })
})
