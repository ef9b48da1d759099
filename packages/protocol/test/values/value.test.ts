import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import { decodeValue, encodeText, encodeValue, pack, ValueKind } from '../../src'

function roundTrip(value: unknown): unknown {
  const { kind, bytes } = encodeValue(value)
  return decodeValue(kind, Buffer.from(bytes))
}

class Vector extends Float32Array {}
class Catalogue extends Map<number, number> {}
class Point {
  x = 1
  private readonly y = 2
  get sum() {
    return this.x + this.y
  }
}
class Blank {}
class Account {
  #balance = 5
  get balance() {
    return this.#balance
  }
}
class Sealed {
  #state = 1
  static stateOf(sealed: Sealed) {
    return sealed.#state
  }
}

describe('value', () => {
  it.each<[string, unknown]>([
    ['an empty text', ''],
    ['text', 'jiang'],
    ['text beyond the BMP', '👍 ok \u0000 é'],
    ['the replacement character itself', 'a\ufffdb'],
    ['bytes', Buffer.from([0, 255, 128])],
    ['no bytes', Buffer.alloc(0)],
    ['0', 0],
    ['an integer', 12_345],
    ['a negative one', -1],
    ['the largest safe one', Number.MAX_SAFE_INTEGER],
    ['the smallest safe one', Number.MIN_SAFE_INTEGER],
    ['2^53', 2 ** 53],
    ['a fraction', 0.1],
    ['the smallest number', Number.MIN_VALUE],
    ['NaN', Number.NaN],
    ['Infinity', Number.NEGATIVE_INFINITY],
    ['bigint 0', 0n],
    ['bigint 1', 1n],
    ['a negative bigint', -(2n ** 63n)],
    ['bigint 2^64', 2n ** 64n],
    ['a bigint of 1,000 bits', -(2n ** 1_000n) - 12_345n],
    ['true', true],
    ['null', null],
    ['a date', new Date(1_735_689_600_123)],
    ['a date before 1970', new Date(-1)],
    ['the last date', new Date(8.64e15)],
    ['an array', [1, [2, [3, []]]]],
    ['an object', { a: { b: [null, 'c'] }, '': 1, constructor: 2, toString: 3 }],
    [
      'a Map',
      new Map<unknown, unknown>([
        [1, 'a'],
        ['b', new Map([[null, 2n]])],
      ]),
    ],
    ['a Map of 20', new Map(Array.from({ length: 20 }, (_, i) => [i, { i }]))],
    ['a Set', new Set(['a', 1, new Set([2])])],
    ['Buffers inside', { a: Buffer.from('x'), b: [Buffer.alloc(3, 9)] }],
    ['a Map inside a Set inside an object', { s: new Set([new Map([['k', [new Map()]]])]) }],
  ])('value: %s: comes back as what it was', (_what, value) => {
    const back = roundTrip(value)
    expect(back).toEqual(value)
    expect(Object.prototype.toString.call(back)).toBe(Object.prototype.toString.call(value))
  })

  it('value: a Uint8Array: comes back as a Buffer of its bytes alone', () => {
    const bytes = new Uint8Array([1, 2, 3, 4]).subarray(1, 3)
    const back = roundTrip(bytes)
    expect(Buffer.isBuffer(back)).toBe(true)
    expect([...(back as Buffer)]).toEqual([2, 3])
  })

  it('value: -0: comes back as 0, as the documentation says', () => {
    expect(Object.is(roundTrip(-0), 0)).toBe(true)
  })

  it('value: __proto__ as a key: no prototype changes, here or there', () => {
    // The decoder renames such a key, so the encoder refuses it; foreign bytes may have one yet.
    for (const evil of [
      '{"__proto__": {"polluted": 1}}',
      '{"a": {"__proto__": {"polluted": 2}}}',
    ]) {
      expect(() => encodeValue(JSON.parse(evil))).toThrow(TypeError)
    }
    const foreign = pack(JSON.parse('{"__proto__": {"polluted": 1}, "a": {"__proto__": {}}}'))
    const back = decodeValue(ValueKind.messagePack, foreign) as Record<
      string,
      Record<string, unknown>
    >
    expect(({} as Record<string, unknown>).polluted).toBeUndefined()
    expect(back.polluted).toBeUndefined()
    expect(back.a!.polluted).toBeUndefined()
    expect(Object.getPrototypeOf(back)).toBe(Object.prototype)
    const raw = Buffer.from('81a95f5f70726f746f5f5f81a87061c3a9', 'hex')
    expect(() => decodeValue(ValueKind.messagePack, raw)).toThrow(RangeError)
    const map = roundTrip(new Map([['__proto__', { polluted: 3 }]])) as Map<string, unknown>
    expect(map.get('__proto__')).toEqual({ polluted: 3 })
  })

  it.each<[string, unknown]>([
    ['undefined', undefined],
    ['a function', () => 1],
    ['a symbol', Symbol('s')],
    ['an error', new Error('x')],
    ['a regular expression', /x/],
    [
      'a cyclic array',
      (() => {
        const a: unknown[] = []
        a.push(a)
        return a
      })(),
    ],
    [
      'a cyclic object',
      (() => {
        const a: Record<string, unknown> = {}
        a.a = a
        return a
      })(),
    ],
    [
      'a cyclic Map',
      (() => {
        const a = new Map()
        a.set('a', a)
        return a
      })(),
    ],
    ['100 levels of nesting', JSON.parse(`${'['.repeat(100)}${']'.repeat(100)}`)],
    ['text with a lone surrogate', 'a\ud800b'],
  ])('value: %s: refused with a TypeError, and the next value is fine', (_what, value) => {
    expect(() => encodeValue(value)).toThrow(TypeError)
    expect(roundTrip({ a: [1] })).toEqual({ a: [1] })
  })

  it.each(['\ud800', '\udc00', 'x\udfff', '\ufffd\ud800'])(
    'value: text %j with a lone surrogate: refused',
    (text) => {
      expect(() => encodeText(text, 'key')).toThrow(/the key has a lone surrogate/)
    },
  )

  it('value: damaged MessagePack: a RangeError', () => {
    expect(() => decodeValue(ValueKind.messagePack, Buffer.from([0xc1]))).toThrow(RangeError)
  })

  it.each<[string, unknown]>([
    ['Int8Array', new Int8Array([-1, 2])],
    ['Uint8ClampedArray', new Uint8ClampedArray([300, 2])],
    ['Int16Array', new Int16Array([-1, 2])],
    ['Uint16Array', new Uint16Array([1, 2, 3]).subarray(1)],
    ['Int32Array', new Int32Array([-1])],
    ['Uint32Array', new Uint32Array([1])],
    ['Float32Array', new Float32Array([0.5, Number.NaN])],
    ['Float64Array', new Float64Array(40).fill(0.1)],
    ['BigInt64Array', new BigInt64Array([-1n])],
    ['BigUint64Array', new BigUint64Array([1n])],
    ['no elements', new Float32Array(0)],
    ['ArrayBuffer', new Uint8Array([1, 2]).buffer],
  ])('value: a typed array, %s: comes back as what it was, inside others too', (_what, value) => {
    expect(inspect(roundTrip(value))).toBe(inspect(value))
    const inside = roundTrip({ a: [value] }) as { a: unknown[] }
    expect(inspect(inside.a[0])).toBe(inspect(value))
  })

  it('value: instances of classes: as what the class extends, or its own properties', () => {
    expect(inspect(roundTrip(new Vector([1, 2])))).toBe('Float32Array(2) [ 1, 2 ]')
    expect(inspect(roundTrip(new Catalogue([[1, 2]])))).toBe('Map(1) { 1 => 2 }')
    expect(roundTrip([new Point(), new Blank()])).toEqual([{ x: 1, y: 2 }, {}])
    expect(roundTrip({ at: new URL('http://localhost/') })).toEqual({ at: 'http://localhost/' })
  })

  it.each([
    ['new Map([[1, new Set(["a"])]])', "Map(1) { 1 => Set(1) { 'a' } }"],
    ['new Set([1, new Date(5)])', 'Set(2) { 1, 1970-01-01T00:00:00.005Z }'],
    ['({ at: new Date(5), n: [1] })', '{ at: 1970-01-01T00:00:00.005Z, n: [ 1 ] }'],
    ['new Float32Array([1, 2])', 'Float32Array(2) [ 1, 2 ]'],
    ['new Uint8Array([1, 2])', '<Buffer 01 02>'],
    ['new Uint8Array([1, 2]).buffer', inspect(new Uint8Array([1, 2]).buffer)],
  ])('value: %s of another realm: comes back as what it was', (code, shown) => {
    expect(inspect(roundTrip(runInNewContext(code)))).toBe(shown)
  })

  it.each<[string, unknown, RegExp]>([
    ['a promise', Promise.resolve(1), /: a promise that was not awaited$/],
    ['a promise inside', { a: [1, Promise.resolve(1)] }, /not awaited, at \["a"\]\[1\]$/],
    ['a promise of another realm', runInNewContext('Promise.resolve()'), /not awaited/],
    [
      'a query that is run by then',
      new (class {
        sql = ''
        // biome-ignore lint/suspicious/noThenProperty: as query builders have it
        then() {}
      })(),
      /not awaited/,
    ],
    ['a WeakMap', new WeakMap(), /an instance of WeakMap, whose state cannot be seen/],
    ['an iterator', new Map().keys(), /state cannot be seen/],
    ['a generator', (function* () {})(), /state cannot be seen/],
    ['URLSearchParams', new URLSearchParams('a=1'), /URLSearchParams/],
    ['private state behind a getter', { of: new Account() }, /Account.*, at \["of"\]/],
    ['private state without a way to it', new Sealed(), /Sealed/],
    ['properties with symbols for keys alone', { [Symbol('a')]: 1 }, /state cannot be seen/],
    ['a Map behind a proxy', new Proxy(new Map([[1, 2]]), {}), /state cannot be seen/],
    ['an error of another realm', runInNewContext('new Error("x")'), /an error/],
    ['an object around a number', Object(5), /an object around a primitive/],
    ['an object around a text', Object('ab'), /an object around a primitive/],
    ['a function', () => 1, /the value cannot be stored: a function$/],
    ['a method', { f() {} }, /a function, at \["f"\]/],
    ['a symbol inside', [Symbol('a')], /a symbol, at \[0\]/],
    ['shared memory', new SharedArrayBuffer(1), /SharedArrayBuffer/],
    ['2^30 elements by way of 30', Array.from({ length: 30 }).reduce((a) => [a, a], 1), /elements/],
  ])('value: %s: refused with a TypeError that says why', (_what, value, message) => {
    expect(() => encodeValue(value)).toThrow(TypeError)
    expect(() => encodeValue(value)).toThrow(message)
  })

  it('value: a getter that throws: a TypeError with what it threw', () => {
    const cause = new Error('no')
    const value = {
      get a() {
        throw cause
      },
    }
    expect(() => encodeValue(value)).toThrow(
      expect.objectContaining({
        name: 'TypeError',
        cause,
        message: expect.stringContaining('["a"]'),
      }),
    )
  })

  const { Float16Array } = globalThis as { Float16Array?: new (of: number[]) => unknown }
  const itWithFloat16 = Float16Array === undefined ? it.skip : it
  itWithFloat16('value: Float16Array, which Node 20 could not read: refused', () => {
    expect(() => encodeValue(new Float16Array!([1]))).toThrow(/not every version of Node/)
  })

  it('value: bytes of an earlier version: are still read', () => {
    const read = (hex: string) =>
      inspect(decodeValue(ValueKind.messagePack, Buffer.from(hex, 'hex')))
    expect(read('c70974070000803f00000040')).toBe('Float32Array(2) [ 1, 2 ]')
    const { buffer } = new Uint8Array([1, 255])
    expect(read('c703741001ff')).toBe(inspect(buffer))
    expect(read('c703741101ff')).toBe(inspect(new DataView(buffer)))
    expect(read('d44d00920102')).toBe('Map(1) { 1 => 2 }')
    expect(() => read('c70974ff0000803f00000040')).toThrow(RangeError)
  })
})

test('value: decoded from a range of a buffer: equal, and no view of that buffer', () => {
  const values = [
    '',
    'grüß',
    Buffer.alloc(0),
    Buffer.from('ab'),
    Buffer.alloc(5_000, 1),
    { a: [1] },
  ]
  for (const value of values) {
    const { kind, bytes } = encodeValue(value)
    const buffer = Buffer.concat([Buffer.from('before'), bytes, Buffer.from('after')])
    const decoded = decodeValue(kind, buffer, 6, 6 + bytes.length)
    buffer.fill(0)
    expect(decoded).toEqual(value)
  }
})
