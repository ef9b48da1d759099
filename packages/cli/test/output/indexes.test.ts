import { renderIndexes } from '../../src/output/indexes'
import { plainStyle } from '../../src/output/style'

test('status: indexes: a line for each, and nothing without any', () => {
  const index = { keyspace: 'ks', table: 't', name: 'by_v', bytes: 20, membersMissing: 0 }
  const indexes = [
    { ...index, isBuilt: false, progress: 0.999 },
    { ...index, isBuilt: true, progress: 1, membersMissing: 1 },
  ]
  expect(renderIndexes({ indexes }, plainStyle)).toMatch(
    /by_v +ks\.t +20 ?B +building, 99%\n.*built; no answer from 1 of the members/,
  )
  expect(renderIndexes({}, plainStyle)).toBe('')
})
