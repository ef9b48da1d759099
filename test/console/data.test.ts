import { readFileSync } from 'node:fs'
import { CassioClient } from '@cassiopeia/client'
import type { LockLine } from '@cassiopeia/protocol'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { Client } from 'cassandra-driver'
import { Redis } from 'ioredis'
import type { Browser, Page } from 'playwright-core'
import { CLIENT_DEADLINES, DEADLINE_MS, until } from '../integration/world'
import { deepTest, IS_DEEP } from '../tiers'
import { describeWithChromium, startChromium } from './chromium'

const { buildConsole } = require('../../scripts/console') as { buildConsole(): unknown }

/** Collections, folders, locks and leases in the console, in a real browser. */

const SECRET = 'a secret of this test, long enough'
const MARKUP = '<img src=x onerror=alert(1)>'

describeWithChromium('console: data', () => {
  let browser: Browser
  let cluster: LoopbackCluster
  let client: CassioClient
  let redis: Redis
  let page: Page
  let origin = ''
  /** What must never happen. */
  const offences: string[] = []

  beforeAll(async () => {
    buildConsole()
    const node = { secret: SECRET, partitionBits: 10, slowRequestMs: 1 }
    ;[browser, cluster] = await Promise.all([startChromium(), startCluster({ nodes: 1, node })])
    const { contactPoints } = cluster
    origin = `http://${contactPoints[0]}`
    client = new CassioClient({ contactPoints, secret: SECRET, ...CLIENT_DEADLINES })
    await client.connect()
    redis = new Redis(`redis://:${encodeURIComponent(SECRET)}@${contactPoints[0]}`)
    page = await browser.newPage({ extraHTTPHeaders: { Authorization: `Bearer ${SECRET}` } })
    page.setDefaultTimeout(DEADLINE_MS)
    page.on('pageerror', (error) => offences.push(String(error)))
    page.on('response', (answer) => answer.status() === 403 && offences.push(answer.url()))
  })

  afterAll(async () => {
    redis?.disconnect()
    await browser?.close()
    await client?.disconnect()
    await cluster?.close()
  })

  afterEach(async () => {
    expect(await page.locator('img').count()).toBe(0)
    await page.goto('about:blank')
    await page.unrouteAll({ behavior: 'ignoreErrors' })
    await page.setExtraHTTPHeaders({ Authorization: `Bearer ${SECRET}` })
    await client.deleteAll()
    expect(offences.splice(0)).toEqual([])
  })

  const press = (name: string) => page.getByRole('button', { name, exact: true }).click()
  const fill = (label: string, text: string) => page.getByLabel(label, { exact: true }).fill(text)
  const see = (text: string) => page.getByText(text).first().waitFor()
  const table = (name: string) => page.getByRole('region', { name: `Table of ${name}` })
  const namesIn = (name: string) => table(name).getByRole('rowheader').allInnerTexts()
  const cellsIn = async (name: string, hasText: string) => {
    const row = table(name).getByRole('row').filter({ hasText })
    return (await row.innerText()).trim().split(/\s*[\t\n]\s*/)
  }

  async function openKey(name: string): Promise<void> {
    if (!page.url().endsWith('#keys')) await page.goto(`${origin}/#keys`)
    await press(name)
    await page.getByRole('heading', { name, exact: true }).waitFor()
    await table('items').waitFor()
  }

  /** Fills in the dialog that a button opens, and waits until its change is made. */
  async function change(button: string, fields: Record<string, string> = {}): Promise<void> {
    await press(button)
    for (const [label, text] of Object.entries(fields)) await fill(label, text)
    await page.locator('dialog button.main').click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
  }

  /** Each check takes seconds, so only the search makes them. */
  async function expectAccessible(): Promise<void> {
    if (!IS_DEEP) return
    await page.evaluate(`${readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')}; 0`)
    expect(await page.evaluate('axe.run().then((found) => found.violations)')).toEqual([])
  }

  /** Lets `passed` requests to a route through, and holds the later ones back until `release`. */
  async function holdAfter(route: string, passed: number) {
    let [release, onHeld] = [() => {}, () => {}]
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    const held = new Promise<void>((resolve) => {
      onHeld = resolve
    })
    let count = 0
    await page.route(`**/v1/${route}?*`, async (request) => {
      count += 1
      if (count > passed) await Promise.all([onHeld(), released])
      await request.continue().catch(() => {})
    })
    return { held, release }
  }

  test('console: tables: are listed with sizes; rows are paged, found by key, and cut', async () => {
    await page.goto(`${origin}/#tables`)
    await see('There are no tables yet')
    const credentials = { username: 'default', password: SECRET }
    const contactPoints = [...cluster.contactPoints]
    const driver = new Client({ contactPoints, credentials, localDataCenter: 'dc1' })
    const insert = (item: number) =>
      `INSERT INTO default.carts (user, item, tags) VALUES ('ann', ${item}, {'new', 'red'});`
    try {
      await driver.execute(`CREATE TABLE default.carts (user text, item int, note text,
        tags set<text>, PRIMARY KEY (user, item))`)
      await driver.execute('CREATE INDEX ON default.carts (tags)')
      const inserts = Array.from({ length: 60 }, (_, item) => insert(item))
      await driver.execute(`BEGIN BATCH ${inserts.join('')} APPLY BATCH`)
      const update = "UPDATE default.carts SET note = ? WHERE user = 'ann' AND item = 51"
      await driver.execute(update, [MARKUP.padEnd(2_048, ' and more')])
    } finally {
      await driver.shutdown()
    }
    await press('Refresh')
    await table('tables').getByText('KiB').waitFor()
    expect(await cellsIn('tables', 'carts')).toEqual(expect.arrayContaining(['user, item', '1']))
    await press('default.carts')
    await see('Rows 1 to 50')
    await see('The index carts_tags_idx is')
    await press('Next')
    await see('Rows 51 to 60')
    expect(await cellsIn('rows', MARKUP)).toEqual([
      ...['ann', '51', `2 KiB${MARKUP.padEnd(500, ' and more')}…`, "{'new', 'red'}"],
    ])
    await expectAccessible()
    await fill('user', 'bob')
    await press('Show')
    await see('No row has this partition key.')
  })

  test('console: a hash: is created, paged and changed; nothing is overwritten unnoticed', async () => {
    await page.goto(`${origin}/#keys`)
    await press('New key')
    await page.getByLabel('Holds').selectOption('Hash')
    await fill('Field', MARKUP)
    await fill('Key', 'pet')
    await fill('Value', MARKUP)
    await press('Add')
    expect(await cellsIn('items', MARKUP)).toEqual([MARKUP, MARKUP, expect.any(String)])
    await redis.hset('pet', ...Array.from({ length: 60 }, (_, i) => [`f${100 + i}`, i]).flat())
    await see('1 to 50 of 61')
    await page.getByLabel('Pages of items').getByText('Next').click()
    await see('51 to 61 of 61')
    await change('Remove f159')

    await press('Edit f150')
    await fill('Value', 'mine')
    await redis.hset('pet', 'f150', 'theirs')
    await press('Save')
    await see('This field has changed since you opened it')
    expect(await page.getByLabel('Current value').inputValue()).toBe('theirs')
    expect(await redis.hget('pet', 'f150')).toBe('theirs')
    await expectAccessible()
    await press('Save')
    await see('The field is changed.')

    await press('Add field…')
    await fill('Field', 'f100')
    await press('Add')
    await see('This field exists already')
    await press('Cancel')
    await redis.hset('pet', 'bytes', Buffer.of(0xff), 'dos', 'a\r\nb')
    await fill('Field to find', 'bytes')
    await press('Find')
    await change('Edit bytes', { 'Value, in Base64': '/v8=' })
    await fill('Field to find', 'dos')
    await press('Find')
    await change('Edit dos', { Value: 'a\nc' })
    expect(await redis.hmget('pet', 'f100', 'f150', 'f159', 'dos')).toEqual([
      ...['0', 'mine', null, 'a\r\nc'],
    ])
    expect(await redis.hgetBuffer('pet', 'bytes')).toEqual(Buffer.of(0xfe, 0xff))
  })

  deepTest(
    'console: a member is added above the focused one: the focus stays with it',
    async () => {
      await redis.zadd('scores', 1, 'ann', 2, 'bo')
      await openKey('scores')
      await page.getByRole('button', { name: 'Remove bo', exact: true }).focus()
      await redis.zadd('scores', 0, 'cy')
      await page.getByRole('button', { name: 'Remove cy', exact: true }).waitFor()
      expect(await page.locator(':focus').getAttribute('aria-label')).toBe('Remove bo')
    },
  )

  deepTest(
    'console: a list, a set and a sorted set: items are added, changed and removed',
    async () => {
      await redis.rpush('queue', 'same', 'b', 'same', 'c', 'same')
      await redis.sadd('tags', 'red', 'blue')
      await redis.zadd('scores', 0.1, 'ann', 'inf', 'bo')
      await openKey('queue')
      await change('Remove 2')
      await see('Redis list, 4 items')
      await change('Edit 1', { Element: 'B' })
      await change('Add element…', { Element: 'last' })
      await press('Remove 0')
      await redis.lpush('queue', 'first')
      await press('Remove')
      await see('nothing was removed')
      await press('Keep it')
      expect(await redis.lrange('queue', 0, -1)).toEqual([
        'first',
        'same',
        'B',
        'c',
        'same',
        'last',
      ])

      await openKey('tags')
      await change('Edit red', { Member: 'green' })
      await change('Add member…', { Member: 'pink' })
      await change('Remove blue')
      expect((await redis.smembers('tags')).sort()).toEqual(['green', 'pink'])

      await openKey('scores')
      expect((await cellsIn('items', 'ann')).slice(0, 2)).toEqual(['ann', '0.1'])
      await change('Edit ann', { Score: '2.5' })
      await change('Add member…', { Member: 'cy', Score: '-1' })
      await change('Remove bo')
      expect(await redis.zrange('scores', 0, '-1', 'WITHSCORES')).toEqual([
        'cy',
        '-1',
        'ann',
        '2.5',
      ])
    },
  )

  deepTest(
    'console: a stream with a group: has its true length, its groups, and can be changed',
    async () => {
      for (let i = 1; i <= 4; i += 1) await redis.xadd('events', `1-${i}`, 'n', MARKUP)
      await redis.xgroup('CREATE', 'events', MARKUP, 0)
      await redis.xreadgroup('GROUP', MARKUP, 'w1', 'COUNT', 3, 'STREAMS', 'events', '>')
      await openKey('events')
      expect(await table('keys').innerText()).toContain('4 items')
      expect(await cellsIn('groups', MARKUP)).toEqual([MARKUP, '1', '3', '1', '1-3'])
      await expectAccessible()
      await page.getByLabel('Newest first').check()
      await table('items').getByRole('rowheader').first().getByText('1-4').waitFor()
      await change('Remove 1-4')
      await change('Add entry…', { 'Field 1': 'n', 'Value 1': 'five' })
      expect(await redis.xrange('events', '1-4', '+')).toEqual([
        [expect.any(String), ['n', 'five']],
      ])
    },
  )

  deepTest(
    'console: folders: are opened, filtered and measured, with SQL and services apart',
    async () => {
      const own = ['shop/a', 'shop/b:1', 'shop/b:2', `${MARKUP}/1`, 'single']
      await client.setMany([...own, 'sql/t/1', 'services/web/1'].map((key) => [key, 'x']))
      await redis.hset('shop/c:1', 'photo', 'x'.repeat(200_000))
      await redis.set(Buffer.from('\xff/1', 'latin1'), 'x')
      await page.goto(`${origin}/#keys`)
      await see('3 folders, 1 key')
      expect(await namesIn('keys')).toEqual([`${MARKUP}/`, 'shop/', 'single', '\\xFF/'])
      await press('\\xFF/')
      await table('keys').getByText('\\xFF/1').waitFor()
      await press('All keys')
      await press('sql/')
      await table('keys').getByText('sql/t/').waitFor()
      await press('All keys')
      await press('shop/')
      await see('2 folders, 1 key')
      await page.getByLabel('Type').selectOption('Hash')
      await page.getByText('1 folder', { exact: true }).waitFor()
      expect(await namesIn('keys')).toEqual(['shop/c:'])
      await page.getByLabel('Type').selectOption('Any')
      await page.getByLabel('Layout').selectOption('Sizes')
      await see('in 4 keys, counted once')
      expect(await namesIn('sizes')).toEqual(
        ['shop/c:', 'shop/b:', 'shop/a'].map(expect.stringContaining),
      )
      expect(await cellsIn('sizes', 'shop/c:')).toEqual(['shop/c:', '1', '195 KiB', '100 %'])
      await expectAccessible()

      await page.getByLabel('Layout').selectOption('List by key')
      await fill('Begin with', 's')
      await press('Show')
      await page.getByText('5 keys', { exact: true }).waitFor()
      await press('Delete these keys…')
      await press('Delete 5 keys')
      await page.getByText('5 keys deleted.', { exact: true }).waitFor()
      expect((await redis.keys('s*')).sort()).toEqual(['services/web/1', 'sql/t/1'])
    },
  )

  deepTest('console: many keys: a search and a delete show their progress, and stop', async () => {
    await client.setMany(Array.from({ length: 2_500 }, (_, i) => [`many/${i}`, i]))
    await page.goto(`${origin}/#keys`)
    await press('many/')
    await see('Keys 1 to 50')
    const search = await holdAfter('browse', 1)
    await page.getByLabel('Type').selectOption('Set')
    await see('200 keys searched.')
    await press('Stop')
    await see('Stopped.')
    search.release()
    await page.getByLabel('Type').selectOption('Any')

    const deletes = await holdAfter('batch', 0)
    await press('Delete these keys…')
    await press('Delete 2,500 keys')
    await deletes.held
    await press('Stop')
    deletes.release()
    const said = await page.getByText(/^Stopped\. [\d,]+ of 2,500 keys deleted/).innerText()
    const deleted = Number(/[\d,]+/.exec(said)![0].replace(',', ''))
    expect(deleted).toBeGreaterThan(0)
    expect(deleted).toBeLessThanOrEqual(1_000)
    expect(await redis.dbsize()).toBe(2_500 - deleted)
  })

  deepTest('console: a keyspace: has its own locks, leases and changes', async () => {
    await client.keyspaces.create('shop')
    const shop = client.keyspace('shop')
    await using _leader = await shop.coordination.lead('boss', MARKUP)
    await using _outside = await client.coordination.lock('outside')
    await using lease = await shop.lease(MARKUP)
    await using _seat = await client.coordination.semaphore('ovens', 1)
    const leave = new AbortController()
    const waiter = client.coordination.semaphore('ovens', 1, { signal: leave.signal })
    const hasWaiter = async () => (await client.get<LockLine>('ovens'))?.entries.length === 2
    await until('a caller waits', hasWaiter)
    await lease.set('presence', { entries: ['no lock'] })
    await page.goto(`${origin}/#locks`)
    expect((await cellsIn('locks', 'outside'))[1]).toBe('exclusive')
    const id = expect.stringMatching(/^\w{8}$/)
    const ovens = await cellsIn('locks', 'ovens')
    expect(ovens.slice(1, 5)).toEqual(['semaphore, 1 seat', id, id, '30 s'])
    leave.abort()
    await expect(waiter).rejects.toBeDefined()
    await page.getByLabel('Keyspace').selectOption('shop')
    expect((await cellsIn('locks', 'boss'))[2]).toContain(MARKUP)
    expect(await namesIn('locks')).toEqual(['boss'])
    const fence = String(lease.fence)
    expect(await cellsIn('leases', MARKUP)).toEqual([MARKUP, 'held', 'default', '1', '15 s', fence])
    await expectAccessible()

    await page.getByRole('link', { name: 'Changes' }).click()
    await press('Watch')
    await see('Watching.')
    await client.set('cart', 'outside')
    await shop.set('cart', 'inside')
    await press('cart')
    await page.locator('pre').getByText('inside').waitFor()
  })

  deepTest(
    "console: the cluster: shows slow requests, and the memory of a node's process",
    async () => {
      await redis.hset(MARKUP, ...Array.from({ length: 4_000 }, (_, i) => i))
      const traffic = page.waitForResponse(`${origin}/v1/traffic`)
      await page.goto(`${origin}/`)
      await table('slow requests').getByText(MARKUP, { exact: true }).first().waitFor()
      const [member] = (await (await traffic).json()).members
      // The store of this test is far smaller than any process of Node.
      expect(member.residentBytes).toBeGreaterThan(member.memoryBytes + 20e6)
      const members = [{ ...member, residentBytes: 777 * 2 ** 20 }]
      await page.route('**/v1/traffic', (route) => route.fulfill({ json: { atMs: 0, members } }))
      await table('members').getByText('777 MiB').waitFor()
    },
  )

  deepTest('console: a user that may change one prefix: is offered nothing else', async () => {
    await Promise.all([redis.hset('mine', 'a', 1), redis.hset('theirs', 'a', 1)])
    await client.setMany(['secret/1', 'sql/t/1'].map((key) => [key, 1]))
    const grants = [
      { kind: 'write', prefix: 'mine' },
      { kind: 'read', prefix: 'theirs' },
    ]
    const data = { name: 'ann', password: SECRET, grants }
    expect((await page.request.post(`${origin}/v1/users`, { data })).ok()).toBe(true)
    await page.setExtraHTTPHeaders({ Authorization: `Basic ${btoa(`ann:${SECRET}`)}` })
    await openKey('mine')
    expect(await namesIn('keys')).toEqual(['mine', 'theirs'])
    await change('Edit a', { Value: '2' })
    expect(await redis.hget('mine', 'a')).toBe('2')
    await openKey('theirs')
    await fill('Begin with', 'theirs')
    await press('Show')
    await page.getByText('1 key', { exact: true }).waitFor()
    await press('Open a')
    expect(await page.getByLabel('Value', { exact: true }).isEditable()).toBe(false)
    const offers = page.locator('button', { hasText: /^(Add|Edit|Remove|Save|Delete|sql)/ })
    expect(await offers.allInnerTexts()).toEqual([])
  })
})
