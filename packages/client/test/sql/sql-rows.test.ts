import { statementOf } from '../../src/sql/sql-rows'

test('sql: text with a lone surrogate: refused before its encoding damages it', () => {
  const half = '😀'.slice(0, 1)
  const refusal = expect.objectContaining({ code: 'CASSIO_INVALID' })
  expect(() => statementOf('SELECT ?', [half])).toThrow(refusal)
  expect(() => statementOf('SELECT :a', { a: half })).toThrow(refusal)
  expect(() => statementOf(`SELECT '${half}'`, undefined)).toThrow(refusal)
  expect(statementOf("SELECT '😀', ?", ['😀']).params).toEqual(['😀'])
})
