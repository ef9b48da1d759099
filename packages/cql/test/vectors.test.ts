/** Vectors. `values.test.ts` also has them among its random types. */
import { typeOfClassName } from '../src/client/custom-types'
import { schemaFromStatements } from '../src/schema'
import { parseType } from '../src/syntax'
import {
  type CqlType,
  checkValue,
  deserialize,
  NATIVE,
  resolveType,
  serialize,
  typeText,
} from '../src/types'
import { previewOf } from '../src/types/preview'
import { CLASS_PREFIX, classNameOf } from '../src/wire/class-names'
import { answer } from './term-cases'

const CREATE_TYPE = 'CREATE TYPE v.p (a int, "B" list<text>)'
const schema = schemaFromStatements([CREATE_TYPE])

function typeOf(text: string): CqlType {
  return resolveType(parseType(text), ({ name }) => schema.userType('v', name))
}

describe("vectors: Cassandra's answers", () => {
  const P = '~UserType(v,70,61:~Int32Type,42:~ListType(~UTF8Type))'
  test.each([
    ['vector<float, 2>', '~FloatType , 2'],
    ['vector<vector<float, 1>, 2>', '~VectorType(~FloatType , 1) , 2'],
    ['vector<map<date, time>, 1>', '~MapType(~SimpleDateType,~TimeType) , 1'],
    ['vector<frozen<list<int>>, 1>', '~FrozenType(~ListType(~Int32Type)) , 1'],
    [
      'vector<frozen<tuple<int, frozen<list<int>>>>, 1>',
      '~TupleType(~Int32Type,~ListType(~Int32Type)) , 1',
    ],
    ['vector<p, 1>', `${P} , 1`],
    ['vector<frozen<p>, 1>', `~FrozenType(${P}) , 1`],
  ])('%s: its names in the schema and in frames', (text, inner) => {
    const { type } = schemaFromStatements([
      CREATE_TYPE,
      `CREATE TABLE v.t (k ${text} PRIMARY KEY)`,
    ]).table('v', 't').columns[0]!
    const name = `~VectorType(${inner})`.replaceAll('~', CLASS_PREFIX)
    const layout = (of: CqlType) => JSON.stringify(of).replaceAll('false', 'true')
    expect([typeText(type), classNameOf(type)]).toEqual([text, name])
    expect(JSON.parse(layout(typeOfClassName(name)))).toEqual(JSON.parse(layout(type)))
  })

  test.each([
    ['similarity_cosine([1, 2.5], [1, 1])', 'float 0x3f75a68c'],
    ['similarity_euclidean([1, 2.5], [0.3, 1])', 'float 0x3e88e5fd'],
    ['similarity_dot_product([0.1, 1], [1, 2.5])', 'float 0x3fe66666'],
    ['similarity_cosine((vector<float, 2>)[1, 2], [3, 4])', 'float 0x3f7def73'],
    ['similarity_cosine([1, 2], NULL)', 'float null'],
    ['similarity_cosine([0, 0], [1, 2])', 'invalid'],
    ['similarity_cosine([1, 2], [1, 2, 3])', 'invalid'],
    ['similarity_cosine(i, i)', 'invalid'],
    ['similarity_cosine(?, ?)', 'invalid'],
    ["(vector<text, 2>)['', 'z']", 'vector<text, 2> 0x00017a'],
    ['(vector<float, 2>)[1]', 'invalid'],
    ['(vector<float, 2>)[1, null]', 'invalid'],
    ['(vector<int, 2>)[1, blob_as_int(0x)]', 'invalid'],
  ])('%s: %s', (question, expected) => {
    expect(answer(question)).toBe(expected)
  })

  test.each([
    ['vector<float, 2>', '', 'Invalid empty vector value'],
    ['vector<text, 2>', '', 'Invalid empty vector value'],
    ['vector<float, 2>', '3f800000', 'Not enough bytes'],
    ['vector<float, 2>', '3f8000003f80000000', 'Unexpected 1 extraneous bytes'],
    ['vector<text, 2>', '0161', 'Not enough bytes'],
    ['vector<text, 2>', '016101ff', "String didn't validate"],
    ['vector<text, 2>', '0161016100', 'Unexpected 1 extraneous bytes'],
  ])('%s with the bytes 0x%s: it is refused', (text, hex, phrase) => {
    expect(() => checkValue(typeOf(text), Buffer.from(hex, 'hex'))).toThrow(phrase)
  })
})

describe('vectors', () => {
  test.each([
    [127, '7f'],
    [128, '8080'],
    [16_384, 'c04000'],
    [256_000, 'c3e800'],
  ])('an element of %i bytes: its length is 0x%s', (size, hex) => {
    const type = typeOf('vector<text, 1>')
    const value = serialize(type, ['x'.repeat(size)])!
    expect(value.subarray(0, -size).toString('hex')).toBe(hex)
    expect(deserialize(type, checkValue(type, value))).toEqual(['x'.repeat(size)])
  })

  test('an unsorted set in a bound vector: it keeps its order, as in Cassandra', () => {
    const value = serialize(typeOf('vector<list<int>, 1>'), [[2, -1]])!
    const type = typeOf('vector<set<int>, 1>')
    expect(deserialize(type, checkValue(type, value))).toEqual([[2, -1]])
  })

  test('nested vectors with too many elements in all: they are refused', () => {
    const type = typeOf('vector<vector<boolean, 65536>, 3>')
    expect(() => checkValue(type, Buffer.alloc(3 * 65_536))).toThrow('at most 131072 elements')
  })

  test('a preview: it is the beginning of the literal', () => {
    const type = typeOf('vector<float, 3>')
    const value = serialize(type, [1, 2.5, 3])!
    expect(previewOf(type, value, 99)).toEqual({ text: '[1.0, 2.5, 3.0]', isCut: false })
    expect(previewOf(type, value, 9)).toEqual({ text: '[1.0, 2.5', isCut: true })
  })

  test('a padded length: it is refused', () => {
    const value = Buffer.from('800161', 'hex')
    expect(() => checkValue(typeOf('vector<text, 1>'), value)).toThrow('malformed')
  })

  test.each([
    ['CREATE TABLE v.u (k vector<float, 0> PRIMARY KEY)', 'positive dimensions'],
    ['CREATE TABLE v.u (k vector<float, 65537> PRIMARY KEY)', 'at most 65536 dimensions'],
    ['CREATE INDEX ON v.t (e)', "needs USING 'sai'"],
    ["CREATE INDEX ON v.t (e) USING 'sai'", 'with float elements'],
    ['DROP TYPE v.p', /used/],
  ])('%s: it is refused', (text, phrase) => {
    const table = 'CREATE TABLE v.t (k int PRIMARY KEY, e vector<p, 2>)'
    expect(() => schemaFromStatements([CREATE_TYPE, table, text])).toThrow(phrase)
  })

  test.each(['x.Y', '~VectorType(x.Y , 2)', '~VectorType(~FloatType', '~ListType('.repeat(5000)])(
    'a custom type that is unknown or malformed (%#): a client reads it as a blob',
    (name) => {
      expect(typeOfClassName(name.replaceAll('~', CLASS_PREFIX))).toBe(NATIVE.blob)
    },
  )
})
