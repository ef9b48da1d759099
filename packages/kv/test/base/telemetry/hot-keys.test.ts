import { HotKeys } from '../../../src/base/telemetry/hot-keys'

describe('hot keys', () => {
  test('hot keys: periodic requests: the rates are accurate, and cover only the last minute', () => {
    const keys = new HotKeys(0)
    const ask = (name: string, isWrite: boolean) => {
      if (keys.isDue()) keys.add(Buffer.from(name), 0, name.length, isWrite)
    }
    // 16,000 requests a second, of which every 16th goes to one key and every 32nd to another.
    for (let second = 1; second <= 20; second += 1) {
      for (let i = 0; i < 16_000; i += 1) {
        if (i % 16 === 3) ask('read', false)
        else if (i % 32 === 8) ask('written', true)
        else ask(`${second} ${i}`, false)
      }
      keys.tick(second * 1_000)
    }
    const { requests, keys: found } = keys.report(20_000)
    expect(Math.abs(requests / 16_000 - 1)).toBeLessThan(0.1)
    expect(found.map(({ key }) => key.toString())).toEqual(['read', 'written'])
    const [read, written] = found
    expect([read!.writes, written!.reads]).toEqual([0, 0])
    expect(Math.abs(read!.reads / 1_000 - 1)).toBeLessThan(0.2)
    expect(Math.abs(written!.writes / 500 - 1)).toBeLessThan(0.2)

    keys.tick(31_000)
    expect(keys.report(59_000).keys).toHaveLength(2)
    keys.tick(61_000)
    expect(keys.report(61_000)).toEqual({ requests: 0, keys: [] })
  })
})
