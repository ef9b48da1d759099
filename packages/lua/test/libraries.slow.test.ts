import { encodeReply } from '../../redis/src/protocol/reply'
import { ScriptRunner } from '../src/script-runner'
import { scripts, textOf } from './support'

/** Each with what Redis 7.0 answers; `test/conformance/scripts.test.ts` asks it for many more. */
const SAME: readonly (readonly [expression: string, answer: unknown])[] = [
  [String.raw`cjson.encode({ 'caf\195\169', '\255/' })`, '["caf\xc3\xa9","\xff\\/"]'],
  ['cjson.encode({ 1, nil, 3 })', '[1,null,3]'],
  ['cjson.encode({ [5] = 1, a = 2, [2.5] = {} })', '{"5":1,"2.5":{},"a":2}'],
  ['cjson.encode({ 12345678901234, 0.1, 1e15, -0 })', '[12345678901234,0.1,1e+15,-0]'],
  [
    'cjson.encode(cjson.decode(\'{"a":[null,true],"b":"\\\\u00e9"}\'))',
    '{"a":[null,true],"b":"\xc3\xa9"}',
  ],
  ["tostring(cjson.decode('9007199254740993'))", '9.007199254741e+15'],
  ["cjson.decode('[1,2')", /Expected comma or array end but found T_END at character 5/],
  ['cjson.encode({ [1] = 1, [30] = 1 })', /Cannot serialise table: excessively sparse array/],
  [
    String.raw`cmsgpack.pack({ [7] = 'a' }, 2 ^ 53, '\255')`,
    '\x81\x07\xa1a\xcf\0\x20\0\0\0\0\0\0\xa1\xff',
  ],
  [String.raw`{ cmsgpack.unpack_one('\1\2\3', 1) }`, [2, 2]],
  [String.raw`{ cmsgpack.unpack_limit('\1\2\3', 5) }`, [-1, 1, 2, 3]],
  ["cmsgpack.unpack_limit('abcde', -2)", /unpack with offset of 0 and limit of 5\./],
  [String.raw`string.format('%d', cmsgpack.unpack('\211\255\255\255\255\0\0\0\0'))`, '-4294967296'],
  [String.raw`cmsgpack.unpack('\163a')`, /Missing bytes in input/],
  [
    String.raw`cmsgpack.unpack(('\145'):rep(100000))`,
    /stack overflow \(in function mp_decode_to_lua_array/,
  ],
  ["cjson.decode(('['):rep(100000))", /too many nested data structures \(1001\) at character 1001/],
  ["struct.pack('>Hs', 258, 'ab')", '\x01\x02ab\0'],
  [String.raw`{ struct.unpack('<Bc0', '\2abc') }`, ['ab', 4]],
  ['{ bit.bswap(1), bit.band(-1, 255), bit.tohex(255, -4) }', [16777216, 255, '00FF']],
  ["string.format('%d %x', 1700000000000, -1)", '1700000000000 ffffffffffffffff'],
  ["{ ('abc'):sub(2, 2 ^ 40), tonumber('7fffffffffff', 16) }", ['bc', 140737488355327]],
  ['{ 2 ^ 63, -2 ^ 63, 2 ^ 62, 1.9 }', [-(2n ** 63n), -(2n ** 63n), 2n ** 62n, 1]],
  [
    '{ pcall(redis.call) }',
    [null, 'ERR Please specify at least one argument for this redis lib call'],
  ],
  ["redis.error_reply('MY word')", 'MY word'],
]

describe('scripts: libraries', () => {
  test('scripts: libraries: results and errors as in Redis', () => {
    const run = scripts()
    for (const [expression, expected] of SAME) {
      const found = textOf(run(`return ${expression}`))
      const answer = expected instanceof RegExp ? expect.stringMatching(expected) : expected
      // The first result of false is null.
      expect([expression, found]).toEqual([expression, answer])
    }
  })

  test('scripts: libraries: what one script sets for cjson does not count for the next', () => {
    const run = scripts()
    const encode = 'return cjson.encode({ [30] = 1 })'
    expect(textOf(run(`cjson.encode_sparse_array(true) ${encode}`))).toBe('{"30":1}')
    expect(textOf(run(encode))).toMatch(/excessively sparse array/)
    const two = 'local other = cjson.new() other.encode_number_precision(3)'
    const pair = '{ other.encode(1 / 3), cjson.encode(1 / 3) }'
    expect(textOf(run(`${two} return ${pair}`))).toEqual(['0.333', '0.33333333333333'])
  })

  test('scripts: patterns: any text, as long as it does not take exponential time', () => {
    const run = scripts()
    const text = "local text = string.rep('a1_b2-', 50000)"
    const count = "select(2, text:gsub('[^a-zA-Z0-9]+', ''))"
    expect(run(`${text} return ${count}`)).toBe(100_000)
    expect(run(`${text} return #text:match('^(.*)%-$')`)).toBe(299_999)
    expect(run(`${text} return (text:find(text:sub(2), 1, true))`)).toBe(2)
    const limits = { memoryBytesMax: 2 ** 26, instructionsMax: 200_000, msMax: 1_000 }
    const brief = scripts(() => null, new ScriptRunner(() => 0, limits))
    for (const hopeless of [
      "string.find(string.rep('a', 50), string.rep('a?', 50) .. string.rep('a', 50) .. 'b')",
      "string.match(string.rep('a', 2 ^ 20), '.-.-.-b')",
      "string.gsub(string.rep('a', 2 ^ 20), 'a*a*b', '')",
    ]) {
      const caught = `return pcall(function() return ${hopeless} end)`
      expect(() => brief(caught)).toThrow(/was stopped/)
    }
  })

  test('scripts: setresp: answers and results of RESP3', () => {
    const answers: Readonly<Record<string, Parameters<typeof encodeReply>[0]>> = {
      map: new Map([['a', 1]]),
      set: new Set(['x']),
      null: null,
      double: 1.5,
    }
    const run = scripts(([name]) => answers[name!.toString()])
    const kinds = `
      local map, set, double = redis.call('map'), redis.call('set'), redis.call('double')
      return { map.map.a, set.set.x, tostring(redis.call('null')), double.double * 2 }`
    expect(
      textOf(run(`redis.setresp(3) ${kinds.replace('set.set.x', 'tostring(set.set.x)')}`)),
    ).toEqual([...[1, 'true', 'nil', 3]])
    expect(textOf(run("return { redis.call('map'), redis.call('double') }"))).toEqual([
      ['a', 1],
      '1.5',
    ])
    const bytes = (script: string, version: 2 | 3) => encodeReply(run(script), version).toString()
    expect(bytes('redis.setresp(3) return false', 3)).toBe('#f\r\n')
    expect(bytes('redis.setresp(3) return false', 2)).toBe(':0\r\n')
    expect(bytes('return { double = 1.5 }', 3)).toBe(',1.5\r\n')
    expect(bytes('return { map = { a = 1 } }', 3)).toBe('%1\r\n$1\r\na\r\n:1\r\n')
    expect(bytes('return { set = { a = true } }', 3)).toBe('~1\r\n$1\r\na\r\n')
    expect(bytes("return { big_number = '123' }", 3)).toBe('(123\r\n')
    const verbatim = "return { verbatim_string = { format = 'mkd', string = 'ab' } }"
    expect(bytes(verbatim, 3)).toBe('=6\r\nmkd:ab\r\n')
    expect(bytes(verbatim, 2)).toBe('$2\r\nab\r\n')
    expect(bytes('return 2 ^ 63', 2)).toBe(':-9223372036854775808\r\n')
  })

  test('scripts: a result larger than a node can hold: refused', () => {
    const limits = { memoryBytesMax: 2 ** 26, instructionsMax: 10 ** 6, msMax: 1_000 }
    const run = scripts(() => null, new ScriptRunner(() => 0, limits))
    const doubled = 'local all = {} for i = 1, 40 do all = { all, all } end'
    expect(() => run(`${doubled} return all`)).toThrow('ERR the reply is too large')
    const sparse = 'cjson.encode_sparse_array(false, 0) return cjson.encode({ [2 ^ 30] = 1 })'
    for (const endless of [`${doubled} return cjson.encode(all)`, sparse]) {
      expect(() => run(endless)).toThrow(/the script was stopped/)
    }
    const long = "local text, all = string.rep('x', 2 ^ 20), {} for i = 1, 100 do all[i] = text end"
    const longer = "(text:gsub('x', function() return text end))"
    expect(textOf(run(`${long} return ${longer}`))).toMatch(/^ERR .*not enough memory/)
    expect(() => run(`${long} redis.pcall('rpush', unpack(all))`)).toThrow('ERR not enough memory')
    expect(run('return 5')).toBe(5)
  })

  test.each([
    ['a list that contains itself', 'local a = {} a[1] = { a }'],
    ['a list that contains itself twice', 'local a = {} a[1], a[2] = a, a'],
    ['a map that contains itself', 'local a = {} a.map = { key = a }'],
    ['a set that contains itself', 'local a = { set = {} } a.set[1] = a a.set[a] = a'],
    ['a list that is 50,000 deep', 'local a = 1 for i = 1, 50000 do a = { a } end'],
  ])('scripts: %s: no reply and no JSON, MessagePack cuts it off', (_, table) => {
    const run = scripts()
    expect(() => run(`${table} return a`)).toThrow('ERR reached lua stack limit')
    const json = run(`${table} cjson.encode_max_depth(2 ^ 30) return cjson.encode(a)`)
    expect(textOf(json)).toMatch(/Cannot serialise, excessive nesting/)
    expect(textOf(run(`${table} return cmsgpack.pack(a):sub(-1)`))).toBe('\xc0')
  })

  test('scripts: many different scripts: the state stays small', () => {
    const runner = new ScriptRunner(() => 0)
    const run = scripts(() => null, runner)
    for (let i = 0; i < 5_000; i += 1) run(`local list = { ${i}, 'text ${i}' } return #list`)
    expect(run("return collectgarbage('count')")).toBeLessThan(2_000)
  })
})
