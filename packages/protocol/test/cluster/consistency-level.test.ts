import {
  CONSISTENCY_LEVELS,
  ConsistencyLevel,
  consistencyName,
  isConsistencyCode,
  parseConsistencyLevel,
  quorum,
  requiredReplicas,
} from '../../src'

describe('consistency level', () => {
  it.each([
    [1, [1, 2, 3, 1, 1, 1, 1, 1]],
    [2, [1, 2, 3, 2, 2, 1, 2, 2]],
    [3, [1, 2, 3, 2, 3, 1, 2, 2]],
    [4, [1, 2, 3, 3, 4, 1, 3, 3]],
    [5, [1, 2, 3, 3, 5, 1, 3, 3]],
  ])('consistency level: replicas required (RF=%d): %j', (replicationFactor, expected) => {
    const codes = CONSISTENCY_LEVELS.map((name) => ConsistencyLevel[name])
    expect(codes.map((code) => requiredReplicas(code, replicationFactor))).toEqual(expected)
    expect(quorum(replicationFactor) * 2).toBeGreaterThan(replicationFactor)
  })

  it('consistency level: names and codes: both ways, in any case', () => {
    for (const name of CONSISTENCY_LEVELS) {
      expect(parseConsistencyLevel(name.toLowerCase())).toBe(name)
      expect(consistencyName(ConsistencyLevel[name])).toBe(name)
    }
    for (const code of [0, 9, 255, Number.NaN]) expect(isConsistencyCode(code)).toBe(false)
    for (const text of ['', 'MOST', 'toString', 'QUORUM ']) {
      expect(() => parseConsistencyLevel(text)).toThrow(/levels: ONE, TWO, THREE, QUORUM, ALL/)
    }
  })
})
