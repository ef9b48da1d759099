import { ScriptCache } from '../src'

const BYTES_MAX = 10_000

function flood(cache: ScriptCache, command: 'eval' | 'load', afterEach = () => {}): void {
  for (let i = 0; i < 100; i += 1) {
    cache.add(Buffer.from(`return ${i}`), command)
    expect(cache.bytes).toBeLessThanOrEqual(BYTES_MAX)
    afterEach()
  }
}

test.each([
  ['load', 'eval'],
  ['eval', 'load'],
] as const)('scripts: cache: a script of %s outlasts many scripts of %s', (own, others) => {
  const cache = new ScriptCache(BYTES_MAX)
  const source = Buffer.from('return true')
  cache.add(source, 'eval')
  const sha1 = cache.add(source, own)
  cache.add(source, 'eval')
  expect(cache.size).toBe(1)
  flood(cache, others)
  expect(cache.get(sha1)).toEqual(source)
})

test('scripts: cache: a script that is in use outlasts newer ones', () => {
  const cache = new ScriptCache(BYTES_MAX)
  const sha1 = cache.add(Buffer.from('return true'), 'eval')
  flood(cache, 'eval', () => expect(cache.get(sha1)).toBeDefined())
})
