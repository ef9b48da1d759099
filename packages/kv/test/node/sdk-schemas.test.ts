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

test.each([undefined, 2])('schemas: delay %s: a transform of its own output: no write', (ms) =>
  cluster.run(async () => {
    const schema = schemaOf(
      () => ms,
      (n) => ({ n: n * 100 }),
    )
    const cents = client.keyspace('default').withPrefix('b:', { schema })
    await client.set('b:k', { n: 2 })
    const writes = [
      () => cents.set('k', { n: 3 }),
      () => cents.setMany([['k', { n: 3 }]]),
      () => cents.update('k', (count) => count),
      () => cents.transaction(async (t) => t.set('k', (await t.get('k'))!)),
    ]
    for (const write of writes) await expect(write()).rejects.toThrow('changes its own output')
    expect([await client.get('b:k'), await cents.get('k')]).toEqual([{ n: 2 }, { n: 200 }])
  }),
)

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

  test('a renamed field, which cannot be told from a stripped one: refused', () =>
    cluster.run(async () => {
      const parse = ({ name }: { name?: string }) => name && { title: name }
      const posts = client.withPrefix('k:', parsing(parse, isAsync))
      await expect(posts.set('k', { name: 'a', password: 'x' })).rejects.toThrow('once stored')
    }))

  test('a converted default: it is left out, and each read supplies it', () =>
    cluster.run(async () => {
      const parse = ({ tags = 'a,b' }: { tags?: string }) => ({ tags: tags.split(',') })
      const posts = client.withPrefix('q:', parsing(parse, isAsync))
      await posts.set('k', { password: 'x' })
      expect([await client.get('q:k'), await posts.get('k')]).toEqual([{}, { tags: ['a', 'b'] }])
    }))

  test('a transform that comes to rest after two steps: an update does not take the second', () =>
    cluster.run(async () => {
      await client.set('r:k', '%2520')
      const texts = client.withPrefix('r:', parsing(decodeURIComponent, isAsync))
      await expect(texts.update('k', (text) => text)).rejects.toThrow('changes its own output')
    }))

  test('a schema upgrades old values: an update drops the renamed field, and keeps unknown ones', () =>
    cluster.run(async () => {
      await client.set('s:k', { name: 'a', plan: 'gold' })
      const parse = ({ name, title }: Record<string, string>) => ({ title: name ?? title })
      await client.withPrefix('s:', parsing(parse, isAsync)).update('k', () => ({ title: 'b' }))
      expect(await client.get('s:k')).toEqual({ title: 'b', plan: 'gold' })
    }))

  test('a fallback hides newer values: an update leaves them as they are stored', () =>
    cluster.run(async () => {
      const stored = [{ kind: 'video' }, { kind: 'audio' }]
      await client.set('t:k', stored)
      const other = { kind: 'other' }
      const parse = (all: (typeof other)[]) => all.map((it) => (it.kind === 'text' ? it : other))
      const posts = client.withPrefix('t:', parsing(parse, isAsync))
      await posts.update('k', (all) => [...(all as []), { kind: 'text' }])
      expect(await client.get('t:k')).toEqual([...stored, { kind: 'text' }])
    }))

  test('an item with unknown fields is gone, and another has come: refused, with advice that works', () =>
    cluster.run(async () => {
      await client.set('u:k', [{ n: 1, note: 'a' }])
      const parse = (all: Count[]) => all.map(({ n }) => ({ n }))
      const lists = client.withPrefix('u:', parsing(parse, isAsync))
      await expect(lists.update('k', () => [{ n: 2 }])).rejects.toThrow('unclear which new items')
      await lists.update('k', (all) => (all as Count[]).map((it) => Object.assign(it, { n: 2 })))
      expect(await client.get('u:k')).toEqual([{ n: 2, note: 'a' }])
      await lists.update('k', () => [])
      await lists.update('k', () => [{ n: 3 }])
      expect(await client.get('u:k')).toEqual([{ n: 3 }])
    }))

  test('a transaction: unknown fields follow their value, and end with a delete or a blind set', () =>
    cluster.run(async () => {
      const keys = ['v:a', 'v:b', 'v:c', 'v:d', 'v:e']
      await client.setMany(keys.map((key, n) => [key, { n, key }]))
      const parse = ({ n }: Count) => ({ n })
      await client.withPrefix('v:', parsing(parse, isAsync)).transaction(async (t) => {
        const [a, b] = await Promise.all(['a', 'b', 'c', 'd'].map((key) => t.get(key)))
        t.set('a', b)
        t.set('b', a)
        t.set('c', { n: 7 })
        t.del('d')
        t.set('d', { n: 8 })
        t.set('e', { n: 9 })
      })
      expect(await client.getMany(keys)).toEqual([
        { n: 1, key: 'v:b' },
        { n: 0, key: 'v:a' },
        { n: 7, key: 'v:c' },
        { n: 8 },
        { n: 9 },
      ])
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
      const itemOf = ({ id = ++ids, n }: Count & { id?: number }) => ({
        id,
        n: BigInt(n.toFixed()),
      })
      const parse = (all: Set<Count>) => new Set([...all].map(itemOf))
      const carts = client.withPrefix('set:', parsing(parse, isAsync))
      await carts.set('k', new Set([{ n: 2 }]))
      expect(await carts.get('k')).toEqual(new Set([{ id: 1, n: 2n }]))
    }))

  test('a field is the getter of a class: its value is stored', () =>
    cluster.run(async () => {
      class Price {
        fields = { n: 2 }
        get n() {
          return this.fields.n
        }
      }
      const parse = ({ n = 0 }: Count) => ({ n })
      const cents = client.withPrefix('getter:', parsing(parse, isAsync))
      await cents.set('k', new Price())
      expect(await client.get('getter:k')).toEqual({ n: 2 })
    }))

  test('a transform changes its input in place: it applies once', () =>
    cluster.run(async () => {
      const parse = (count: Count) => Object.assign(count, { n: count.n * 100 })
      const cents = client.withPrefix('o:', parsing(parse, isAsync))
      await client.set('o:k', { n: 2 })
      await expect(cents.set('k', { n: 3 })).rejects.toThrow('changes its own output')
      expect(await cents.update('k', () => undefined)).toEqual({ n: 200 })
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
