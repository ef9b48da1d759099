const { describeTier } = require('./costs-reporter')

const file = (path: string, ms: number) => ({
  path,
  tier: 'quick',
  tests: 2,
  ms,
  productLoadMs: 100,
})

test('costs: many files above the bound: all are named, and light ones are not', () => {
  const heavy = Array.from({ length: 12 }, (_, i) => file(`heavy-${i}`, 2_100 + 100 * i))
  const lines = describeTier('quick', [file('light', 900), ...heavy], { hasBounds: true }).split(
    '\n',
  )
  expect(lines.slice(0, 2)).toEqual([
    'quick: 26 tests in 13 files, 34.0 s of processor time',
    '    3.2 s  heavy-11  (above 2 s)',
  ])
  expect(lines.slice(12)).toEqual(['    2.1 s  heavy-0  (above 2 s)', expect.stringMatching(/^If/)])
})

test('costs: a smoke test, or a run of the search: the bound of quick files does not apply', () => {
  const smoke = describeTier('quick', [file('test/smoke/a', 9_000)], { hasBounds: true })
  const deep = describeTier('quick', [file('a', 9_000)], { hasBounds: false })
  expect(smoke + deep).not.toContain('above')
})
