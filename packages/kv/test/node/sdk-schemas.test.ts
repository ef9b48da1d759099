import { CassioClient, type PrefixedClient, type StandardSchema } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'

let cluster: SimulatedCluster
let client: CassioClient

beforeAll(async () => {
  cluster = await startCluster({ simulated: true, nodes: 1, seed: 1 })
  client = new CassioClient(cluster.contactPoints.join(), { ports: cluster.clientPorts() })
  await cluster.run(client.connect())
})
afterAll(async () => {
  await cluster.run(client.disconnect())
  await cluster.close()
})

type Count = { n: number }

/** A schema of `{ n }`. It is async if `delayMs` returns a number. */
function schemaOf<Output = Count>(
  delayMs: (n: number) => number | undefined = () => undefined,
  output = (n: number) => ({ n }) as Output,
): StandardSchema<Count, Output> {
  const validate = (value: unknown) => {
    const { n } = Object(value)
    const issues = [{ message: 'expected a number', path: [{ key: 'n' }] }]
    const verdict = typeof n === 'number' ? { value: output(n) } : { issues }
    const ms = delayMs(n)
    return ms === undefined ? verdict : sleep(cluster.clientPorts().timers, ms).then(() => verdict)
  }
  return { '~standard': { version: 1, vendor: 'test', validate } }
}

const WRONG = { n: 'x' } as never

test.each([undefined, 30])('schemas: delay %s: every call checks its values', (ms) =>
  cluster.run(async () => {
    const prefix = `a${ms}:`
    const counts = client.withPrefix(prefix, { schema: schemaOf(() => ms) })
    const misfit = `of "${prefix}k" does not fit the schema: n: expected a number`
    const writes = [
      () => counts.set('k', WRONG),
      () => counts.setMany(Object.entries({ good: { n: 1 }, k: WRONG })),
      () => counts.update('k', () => WRONG),
      () => counts.transaction((t) => t.set('k', WRONG)),
    ]
    for (const write of writes) await expect(write()).rejects.toThrow(`the new value ${misfit}`)
    expect(await counts.getMany(['k', 'good'])).toEqual([undefined, undefined])

    const watch = counts.watch()
    await watch.started
    await client.set(`${prefix}k`, WRONG)
    const reads = [
      () => counts.get('k'),
      () => counts.getEntry('k'),
      () => counts.getMany(['k']),
      () => counts.update('k', () => ({ n: 1 })),
      () => counts.transaction((t) => t.get('k')),
      () => counts.scan().next(),
      () => watch.next().then(({ value }) => Promise.reject(value?.type === 'set' && value.error)),
    ]
    for (const read of reads) await expect(read()).rejects.toThrow(`the stored value ${misfit}`)

    await counts.set('k', { n: 1, extra: true } as Count, { ttlMs: 60_000 })
    expect(await client.get(`${prefix}k`)).toEqual({ n: 1 })
    expect((await watch.next()).value).toMatchObject({ key: 'k', value: { n: 1 } })
    await watch.return()
    const own = await counts.transaction((t) => {
      t.set('j', { n: 2 })
      return t.get('j')
    })
    expect(own).toEqual({ n: 2 })
    expect(await counts.deleteAll()).toEqual({ deleted: 2 })
    await expect(counts.withPrefix('k').set('', WRONG)).rejects.toThrow(misfit)
  }),
)

test('schemas: a transform: reads apply it once', () =>
  cluster.run(async () => {
    const schema = schemaOf(undefined, (n) => ({ n: n * 100 }))
    const cents = client.keyspace('default').withPrefix('b:', { schema })
    await cents.set('k', { n: 2 })
    expect(await cents.get('k')).toEqual({ n: 200 })
    expect(await cents.update('k', () => ({ n: 3 }))).toEqual({ n: 300 })
  }))

test('schemas: earlier checks take longer: calls keep their order, also through the parent', () =>
  cluster.run(async () => {
    const counts = client.withPrefix('c:', {
      schema: schemaOf((n) => (n < 5 ? 200 - 40 * n : undefined)),
    })
    const calls = Promise.all([
      counts.set('k', { n: 1 }),
      counts.set('k', WRONG).catch(() => 'refused'),
      counts.set('k', { n: 2 }, { ifAbsent: true }).then(({ applied }) => applied),
      counts.update('k', (count) => ({ n: count!.n + 1 })),
      counts.setMany([
        ['k', { n: 3 }],
        ['j', { n: 3 }],
        ['k', { n: 4 }],
      ]),
      client.update<Count>('c:k', (count) => ({ n: count!.n + 10 })),
      client.get('c:j'),
    ])
    expect((await calls).slice(1)).toEqual([
      'refused',
      false,
      { n: 2 },
      expect.anything(),
      { n: 14 },
      { n: 3 },
    ])
    await Promise.all([counts.set('k', { n: 1 }), counts.del('k')])
    expect(await counts.has('k')).toBe(false)
  }))

test('schemas: a slow check: the timeout and signal free the key, and disconnect waits', () =>
  cluster.run(async () => {
    const other = new CassioClient(cluster.contactPoints.join(), { ports: cluster.clientPorts() })
    await other.connect()
    const counts = other.withPrefix('d:', { schema: schemaOf(() => 500) })
    const late = counts.set('k', { n: 1 }, { timeoutMs: 50 })
    await expect(late).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'none' })
    const aborter = new AbortController()
    const aborted = counts.set('k', { n: 2 }, { signal: aborter.signal })
    aborter.abort()
    await expect(aborted).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
    expect(await other.has('d:k')).toBe(false)
    await Promise.all([counts.set('k', { n: 3 }), other.disconnect()])
    expect(await client.get('d:k')).toEqual({ n: 3 })
  }))

test.each([undefined, 2])('schemas: delay %s: a late change tears no transaction', (ms) =>
  cluster.run(async () => {
    const counts = client.withPrefix(`i${ms}:`, { schema: schemaOf(() => ms) })
    await counts.set('k', { n: 1 })
    const torn = counts.transaction((t) => {
      t.set('done', { n: 1 })
      void t.get('k').then(() => t.set('k', { n: 2 }))
    })
    await expect(torn).rejects.toThrow('nothing was changed')
    expect(await counts.getMany(['done', 'k'])).toEqual([undefined, { n: 1 }])
    const kept = await counts.transaction((t) => t)
    expect(() => kept.set('k', { n: 3 })).toThrow('this change is not part of it')
  }),
)

test.each([undefined, 2])('schemas: delay %s: a transfer to the same account keeps the sum', (ms) =>
  cluster.run(async () => {
    const accounts = client.withPrefix(`l${ms}:`, { schema: schemaOf(() => ms) })
    await accounts.set('ann', { n: 100 })
    await accounts.transaction(async (t) => {
      const [from, to] = [(await t.get('ann'))!, (await t.get('ann'))!]
      from.n -= 10
      to.n += 10
      t.set('ann', from)
      t.set('ann', to)
    })
    expect(await accounts.get('ann')).toEqual({ n: 100 })
  }),
)

test('schemas: a key and a value are reused during an async check: each write keeps its own', () =>
  cluster.run(async () => {
    const validate = (value: unknown) =>
      sleep(cluster.clientPorts().timers, 2).then(() => ({ value }))
    const schema: StandardSchema = { '~standard': { version: 1, vendor: 'test', validate } }
    const counts = client.withPrefix('m:', { schema })
    await counts.transaction((t) => {
      const [key, value] = [Buffer.alloc(1), { n: 0 }]
      for (const name of 'abc') {
        key.write(name)
        value.n += 1
        t.set(key, value)
      }
    })
    expect(await counts.getMany(['a', 'b', 'c'])).toEqual([{ n: 1 }, { n: 2 }, { n: 3 }])
  }))

test('schemas: the options are changed during an async check: the write keeps the first ones', () =>
  cluster.run(async () => {
    const counts = client.withPrefix('j:', { schema: schemaOf(() => 2) })
    const options: { ttlMs?: number } = {}
    const writes = Promise.all([
      counts.set('a', { n: 1 }, options),
      counts.transaction((t) => t.set('b', { n: 1 }, options)),
    ])
    options.ttlMs = 1
    await writes
    await sleep(cluster.clientPorts().timers, 10)
    expect(await counts.getMany(['a', 'b'])).toEqual([{ n: 1 }, { n: 1 }])
  }))

test('schemas: types: a type alone binds the calls, and untyped uses compile as before', () =>
  cluster.run(async () => {
    const counts = client.withPrefix<Count>('e:')
    // @ts-expect-error The value has the wrong type.
    await counts.set('k', 'text')
    await counts.set('k', { n: 1 })
    expect((await counts.get('k'))?.n).toBe(1)
    for await (const { value } of counts.scan()) expect(value.n).toBe(1)
    const plain: ReturnType<CassioClient['withPrefix']> = client.withPrefix('e:')
    const mock: Pick<CassioClient, 'withPrefix'> = { withPrefix: (): PrefixedClient => plain }
    const mapped: PrefixedClient[] = ['e:'].map(client.withPrefix, client)
    expect(await mock.withPrefix('').get<Count>('k')).toEqual(await mapped[0]!.get('k'))
    expect(() => client.withPrefix('e:', schemaOf() as never)).toThrow('{ schema }')
    expect(() => client.withPrefix('e:', { schema: {} as never })).toThrow('Standard Schema')
  }))

/** A schema whose output is what `parse` returns. It refuses a value if that is undefined. */
function parsing<Input>(parse: (value: Input) => unknown, isAsync: boolean) {
  const check = (given: unknown) => {
    const value = parse(given as Input)
    return value === undefined ? { issues: [{ message: 'refused' }] } : { value }
  }
  const validate = isAsync ? async (given: unknown) => check(given) : check
  const schema: StandardSchema = { '~standard': { version: 1, vendor: 'test', validate } }
  return { schema }
}

describe.each([false, true])('schemas: async %s', (isAsync) => {
  test('a generated default beside a transform: it is stored, and stripped fields are not', () =>
    cluster.run(async () => {
      let ids = 0
      type Post = { id?: number; tags: string }
      const parse = (all: Post[]) =>
        all.map(({ id = ++ids, tags }) => ({ id, tags: tags.split(',') }))
      const posts = client.withPrefix('f:', parsing(parse, isAsync))
      await posts.set('k', [{ tags: 'a,b', password: 'x' }])
      expect(await client.get('f:k')).toEqual([{ id: 1, tags: 'a,b' }])
      expect(await posts.get('k')).toEqual([{ id: 1, tags: ['a', 'b'] }])
    }))

  test('a generated default beside a renamed field: all reads return the same', () =>
    cluster.run(async () => {
      let ids = 0
      const parse = ({ id = ++ids, name }: { id?: number; name?: string }) =>
        name && { id, title: name }
      const posts = client.withPrefix('k:', parsing(parse, isAsync))
      await posts.set('k', { name: 'a' })
      expect(await posts.get('k')).toEqual({ id: 1, title: 'a' })
    }))

  test('a generated default in a Map, beside what cannot be stored: all reads return the same', () =>
    cluster.run(async () => {
      let ids = 0
      type Rule = { id?: number; text: string }
      const ruleOf = ({ id = ++ids, text }: Rule) => ({ id, text: new RegExp(text) })
      const parse = (all: Map<string, Rule>) => new Map([...all].map(([k, v]) => [k, ruleOf(v)]))
      const rules = client.withPrefix('n:', parsing(parse, isAsync))
      await rules.set('k', new Map([['a', { text: 'a+' }]]))
      expect(await rules.get('k')).toEqual(new Map([['a', { id: 1, text: /a+/ }]]))
    }))

  test('a generated default in a Set, beside a transform: all reads return the same', () =>
    cluster.run(async () => {
      let ids = 0
      const itemOf = ({ id = ++ids, n }: Count & { id?: number }) => ({ id, n: n * 100 })
      const parse = (all: Set<Count>) => new Set([...all].map(itemOf))
      const carts = client.withPrefix('set:', parsing(parse, isAsync))
      await carts.set('k', new Set([{ n: 2 }]))
      expect(await carts.get('k')).toEqual(new Set([{ id: 1, n: 200 }]))
    }))

  test('a transformed field is the getter of a class: its value is stored', () =>
    cluster.run(async () => {
      class Price {
        fields = { n: 2 }
        get n() {
          return this.fields.n
        }
      }
      const parse = ({ n = 0 }: Count) => ({ n: n * 100 })
      const cents = client.withPrefix('getter:', parsing(parse, isAsync))
      await cents.set('k', new Price())
      expect(await cents.get('k')).toEqual({ n: 200 })
    }))

  test('a transform changes its input in place: it applies once', () =>
    cluster.run(async () => {
      const parse = (count: Count) => Object.assign(count, { n: count.n * 100 })
      const cents = client.withPrefix('o:', parsing(parse, isAsync))
      class Price {
        n = 2
      }
      await cents.setMany(Object.entries({ a: { n: 2 }, b: new Price() }))
      expect(await cents.getMany(['a', 'b'])).toEqual([{ n: 200 }, { n: 200 }])
      const add = () => cents.update('a', (count) => ({ n: (count as Count).n / 100 + 1 }))
      expect(await Promise.all([add(), add()])).toEqual([{ n: 300 }, { n: 400 }])
      expect(await client.get('o:a')).toEqual({ n: 4 })
    }))

  test('a check fails after an update is stored: the error does not deny the write', () =>
    cluster.run(async () => {
      let checks = 0
      const parse = (value: unknown) => (++checks === 1 ? value : undefined)
      const update = client.withPrefix(`p${isAsync}:`, parsing(parse, isAsync)).update('k', () => 1)
      await expect(update).rejects.toMatchObject({ code: 'CASSIO_INVALID', applied: 'unknown' })
      expect(await client.get(`p${isAsync}:k`)).toBe(1)
    }))

  test('an instance of a class: what is written can be read', () =>
    cluster.run(async () => {
      class Money {
        constructor(readonly cents: number) {}
      }
      const parse = (value: unknown) => {
        if (typeof value === 'number') return new Money(value)
        return value instanceof Money ? value : undefined
      }
      const prices = client.withPrefix('g:', parsing(parse, isAsync))
      await prices.set('k', 3)
      await expect(prices.set('k', new Money(4))).rejects.toThrow('once stored')
      expect(await prices.get('k')).toStrictEqual(new Money(3))
    }))

  test('a transform throws at a stored value: the error names the key', () =>
    cluster.run(async () => {
      await client.set('h:k', '{')
      await expect(client.withPrefix('h:', parsing(JSON.parse, isAsync)).get('k')).rejects.toThrow(
        '"h:k" does not fit the schema: it threw SyntaxError',
      )
    }))
})

test('schemas: a change follows an unawaited read of a keyspace: nothing is committed', () =>
  cluster.run(async () => {
    const counts = client.withPrefix('half:', { schema: schemaOf() })
    const halfDone = counts.transaction((t) => {
      t.set('early', { n: 1 })
      const read = t.keyspace('default').get('other')
      void read.then(() => t.set('late', { n: 1 }))
    })
    await expect(halfDone).rejects.toMatchObject({ code: 'CASSIO_INVALID', applied: 'none' })
    expect(await counts.getMany(['early', 'late'])).toEqual([undefined, undefined])
  }))
