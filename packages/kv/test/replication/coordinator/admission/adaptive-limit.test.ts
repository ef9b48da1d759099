import { AdaptiveLimit } from '../../../../src/replication/coordinator/admission/adaptive-limit'

test('adaptive limit: few requests are slow: twice their time is tolerated', () => {
  const limit = new AdaptiveLimit(256)
  limit.onAnswered(16, 1_000, 1_200, 16)
  expect(limit.quickMs).toBe(450)
})

test('adaptive limit: few requests are slow after an overload: their time counts once', () => {
  const limit = new AdaptiveLimit(256)
  limit.onAnswered(512, 0, 900, 512)
  expect(limit.value).toBe(16)
  limit.onAnswered(16, 1_000, 1_200, 16)
  expect([limit.quickMs, limit.value]).toEqual([250, 32])
})
