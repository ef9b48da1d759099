import { readFileSync } from 'node:fs'
import { CassioClient } from '@cassiopeia/client'
import { makeToken } from '@cassiopeia/protocol'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { Redis } from 'ioredis'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { CLIENT_DEADLINES } from '../integration/world'
import { byTier, deepOnly, deepTest } from '../tiers'
import { describeWithChromium, startChromium } from './chromium'

const { buildConsole } = require('../../scripts/console') as { buildConsole(): unknown }

/** The console of a real cluster, in a real browser. */

const SECRET = 'a secret of this test'
const HOUR_MS = 3_600_000
const SCRIPT = '<img src=x onerror=alert(1)>'

/** Runs in the page: charts are drawn, so what stands on them is in no element. */
const noteLabels = `
  const { fillText } = CanvasRenderingContext2D.prototype
  window.labels = []
  CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
    labels.push(text)
    if (text.endsWith(':05')) document.documentElement.dataset.label = text
    fillText.call(this, text, ...place)
  }`

describeWithChromium('console', () => {
  let browser: Browser
  let cluster: LoopbackCluster
  let client: CassioClient
  let origin = ''
  let context: BrowserContext
  let page: Page
  /** What must never happen, on any page. */
  const offences: string[] = []

  beforeAll(async () => {
    buildConsole()
    ;[browser, cluster] = await Promise.all([
      startChromium(),
      startCluster({ nodes: 3, node: { secret: SECRET, partitionBits: byTier(10, 12) } }),
    ])
    client = new CassioClient({
      contactPoints: cluster.contactPoints,
      secret: SECRET,
      ...CLIENT_DEADLINES,
    })
    await client.connect()
    origin = `http://${cluster.contactPoints[0]}`
    await openPage()
  })

  afterAll(async () => {
    await browser?.close()
    await client?.disconnect()
    await cluster?.close()
  })

  /** Opens the page that the tests share, since a new one takes a second. */
  async function openPage(): Promise<void> {
    context = await browser.newContext({ colorScheme: 'light' })
    context.setDefaultTimeout(60_000)
    page = await context.newPage()
    page.on('request', (request) => {
      if (!/^(data|blob):/.test(request.url()) && new URL(request.url()).origin !== origin) {
        offences.push(`asks ${request.url()}`)
      }
    })
    page.on('dialog', (dialog) => {
      offences.push(`opens a dialog: ${dialog.message()}`)
      void dialog.dismiss()
    })
    page.on('pageerror', (error) => offences.push(String(error)))
    page.on('console', (message) => {
      if (/Content.Security.Policy|Trusted/i.test(message.text())) offences.push(message.text())
    })
  }

  afterEach(async () => {
    await page.goto('about:blank')
    await page.unrouteAll({ behavior: 'ignoreErrors' })
    await page.setViewportSize({ width: 1_280, height: 720 })
    await page.emulateMedia({ colorScheme: 'light' })
    await context.clearCookies()
    for (const other of context.pages()) if (other !== page) await other.close()
    expect(offences.splice(0)).toEqual([])
  })

  const press = (name: string) => page.getByRole('button', { name, exact: true }).click()

  async function logIn(token = SECRET): Promise<void> {
    await page.goto(`${origin}/`)
    await page.getByLabel('Password, token or secret').fill(token)
    await page.getByRole('button', { name: 'Log in' }).click()
    await page.getByRole('heading', { name: 'All 3 nodes are up' }).waitFor()
  }

  async function openKey(name: string): Promise<void> {
    await page.getByRole('link', { name: 'Keys' }).click()
    await page.getByLabel('Begin with').fill(name)
    await page.getByRole('button', { name: 'Show', exact: true }).click()
    await page.getByRole('button', { name, exact: true }).click()
    await page.getByRole('heading', { name, exact: true }).waitFor()
  }

  deepTest('console: two datacenters and a keyspace: the cluster view shows both', async () => {
    const sites = await startCluster({ datacenters: { east: 1, west: 1 }, node: { home: 'east' } })
    const own = origin
    try {
      origin = `http://${sites.contactPoints[sites.nodesIn('west')[0]!]}`
      const body = JSON.stringify({ name: 'carts', quotaBytes: 2_048 })
      const headers = { 'content-type': 'application/json' }
      await fetch(`${origin}/v1/keyspaces`, { method: 'POST', headers, body })
      await page.goto(`${origin}/`)
      const rowOf = (table: string, hasText: string) =>
        page.locator(`table.${table} tbody tr`, { hasText }).innerText()
      expect(await rowOf('datacenters', 'east (home)')).toContain('Serves 8,192 partitions')
      expect(await rowOf('keyspaces', 'carts')).toMatch(/1 in east \(home\), 1 in west.*2 KiB/s)
      const groups = await page.locator('table.members .group').allInnerTexts()
      expect(groups).toEqual(['east (home)', 'west (here)'])
    } finally {
      await page.goto('about:blank')
      origin = own
      await sites.close()
    }
  })

  test('console: a wrong secret: shows an error and stays logged out; the right one logs in', async () => {
    await page.goto(`${origin}/`)
    await page.getByLabel('Name').and(page.locator(':focus')).waitFor()
    await page.keyboard.press('Tab')
    await page.keyboard.type('wrong')
    await page.getByRole('button', { name: 'Log in' }).click()
    const alert = page.getByRole('alert')
    await alert.waitFor()
    expect(await alert.innerText()).toContain('neither the secret of the cluster nor a valid token')
    expect(await page.getByRole('navigation').count()).toBe(0)
    await logIn()
    expect(page.url()).not.toContain(SECRET)
    const members = page.getByRole('region', { name: 'Table of members' })
    for (const address of cluster.contactPoints) {
      await members.getByRole('rowheader', { name: address }).waitFor()
    }
  })

  deepTest('console: a list above 4 MiB: is shown in pages, and can be deleted', async () => {
    const redis = new Redis(`redis://:${encodeURIComponent(SECRET)}@${cluster.contactPoints[0]}`)
    try {
      await redis.rpush('jobs', ...Array.from({ length: 60 }, (_, i) => `job ${i}`))
      for (let i = 0; i < 9; i += 1) await redis.rpush('jobs', 'x'.repeat(500_000))
    } finally {
      redis.disconnect()
    }
    await logIn()
    await openKey('jobs')
    await page.getByRole('region', { name: 'Table of keys' }).getByText('69 items').waitFor()
    await page.getByText('Redis list, 69 items').waitFor()
    await page.getByRole('cell', { name: 'job 49' }).waitFor()
    const pages = page.getByRole('navigation', { name: 'Pages of items' })
    await pages.getByRole('button', { name: 'Next' }).click()
    await page.getByRole('cell', { name: 'job 50' }).waitFor()
    await pages.getByRole('button', { name: 'Previous' }).click()
    await page.getByRole('cell', { name: 'job 0' }).waitFor()
    await page.getByRole('button', { name: 'Delete…' }).click()
    await page
      .getByRole('dialog')
      .getByRole('button', { name: /^Delete/ })
      .click()
    await page.getByText('The key is deleted.').waitFor()
  })

  test('console: a key: set, found, edited and deleted; markup in it stays text', async () => {
    await logIn()
    await page.getByRole('link', { name: 'Keys' }).click()
    await page.getByRole('button', { name: 'New key' }).click()
    await page.getByLabel('Key', { exact: true }).and(page.locator(':focus')).waitFor()
    await page.getByLabel('Key', { exact: true }).fill(SCRIPT)
    await page.getByLabel('Value', { exact: true }).fill(SCRIPT)
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByRole('heading', { name: SCRIPT }).waitFor()
    expect(await client.get(SCRIPT)).toBe(SCRIPT)
    expect(await page.locator('pre').innerText()).toBe(SCRIPT)
    await page.getByRole('rowheader', { name: SCRIPT }).waitFor()
    expect(await page.locator('img').count()).toBe(0)
    const replicas = page.getByRole('region', { name: 'Table of replicas' })
    await replicas.getByRole('rowheader').nth(2).waitFor()

    await page.getByRole('button', { name: 'Edit' }).click()
    await page.getByLabel('Value', { exact: true }).and(page.locator(':focus')).waitFor()
    await page.getByLabel('Kind').selectOption('JSON')
    await page.getByLabel('Value', { exact: true }).fill('{"n":1}')
    await page.getByLabel('Expires after').fill('1h')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByText('The value is set.').waitFor()
    expect(await client.get(SCRIPT)).toEqual({ n: 1 })
    expect(await client.ttl(SCRIPT)).toBeGreaterThan(HOUR_MS / 2)

    await page.getByRole('button', { name: 'Delete…' }).click()
    await page.getByRole('button', { name: 'Delete', exact: true }).click()
    await page.getByText('This key has no value.').waitFor()
    expect(await client.get(SCRIPT)).toBeUndefined()
    expect(await page.evaluate('document.activeElement.textContent')).toBe(SCRIPT)
  })

  deepTest(
    'console: another keyspace is chosen: its keys are listed, edited and placed',
    async () => {
      await client.keyspaces.create('shop')
      const shop = client.keyspace('shop')
      await Promise.all([client.set('cart', 'outside'), shop.set('cart', 'inside')])
      await logIn()
      await openKey('cart')
      await page.locator('pre').getByText('outside').waitFor()
      await page.getByLabel('Keyspace').selectOption('shop')
      await page.getByLabel('Keyspace').and(page.locator(':focus')).waitFor()
      await page.getByRole('button', { name: 'cart', exact: true }).click()
      await page.locator('pre').getByText('inside').waitFor()
      await page.getByRole('button', { name: 'Edit' }).click()
      await page.getByLabel('Value', { exact: true }).fill('edited')
      await page.getByRole('button', { name: 'Set', exact: true }).click()
      await page.getByText('The value is set.').waitFor()
      expect([await client.get('cart'), await shop.get('cart')]).toEqual(['outside', 'edited'])
      const asked = page.waitForResponse(`${origin}/v1/where/cart?keyspace=shop`)
      await page.getByRole('button', { name: 'Show placement' }).click()
      expect((await asked).ok()).toBe(true)
      await client.keyspaces.drop('shop', { purge: true })
    },
  )

  deepTest('console: a key is changed concurrently: nothing is overwritten unnoticed', async () => {
    await client.set('shared', 'first')
    await logIn()
    await openKey('shared')
    await client.set('shared', 'second')
    // Seen as it happens, until somebody edits it.
    await page.locator('pre').getByText('second').waitFor()
    await page.getByRole('button', { name: 'Edit' }).click()
    await page.getByLabel('Value', { exact: true }).fill('mine')
    await client.set('shared', 'theirs')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByText('This key has changed since you opened it').waitFor()
    expect(await page.locator('pre').innerText()).toBe('theirs')
    expect(await client.get('shared')).toBe('theirs')
    // Now that it has been seen.
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByText('The value is set.').waitFor()
    expect(await client.get('shared')).toBe('mine')
  })

  deepTest(
    'console: a text is edited: line ends that the browser would normalise are kept',
    async () => {
      await client.set('dos', 'one\r\ntwo')
      await client.set('odd', 'one\r\ntwo\n')
      await logIn()
      await openKey('dos')
      await page.getByRole('button', { name: 'Edit' }).click()
      await page.getByLabel('Value', { exact: true }).press('End')
      await page.keyboard.type('!')
      // The login ends while somebody writes.
      await context.clearCookies()
      await page.getByLabel('Password, token or secret').fill(SECRET)
      await page.getByRole('button', { name: 'Log in' }).click()
      await page.getByRole('button', { name: 'Set', exact: true }).click()
      await page.getByText('The value is set.').waitFor()
      expect(['one!\r\ntwo', 'one\r\ntwo!']).toContain(await client.get('dos'))
      await openKey('odd')
      await page.getByText('mixed line ends that browsers cannot edit').waitFor()
      expect(await page.getByRole('button', { name: 'Edit' }).count()).toBe(0)
    },
  )

  deepTest(
    'console: a keyspace has a time to live: a key that never expires stays so',
    async () => {
      await client.keyspaces.create('cache', { ttlMs: HOUR_MS })
      const cache = client.keyspace('cache')
      await cache.set('kept', 'old', { ttlMs: Number.POSITIVE_INFINITY })
      await logIn()
      await page.getByRole('link', { name: 'Keys' }).click()
      await page.getByLabel('Keyspace').selectOption('cache')
      await press('kept')
      await press('Edit')
      await press('Set')
      await page.getByText('The value is set.').waitFor()
      expect(await cache.ttl('kept')).toBe(Number.POSITIVE_INFINITY)
      await client.keyspaces.drop('cache', { purge: true })
    },
  )

  deepTest("console: the browser's clock is ahead: an edit keeps the time to live", async () => {
    await client.set('session', 'old', { ttlMs: HOUR_MS })
    await logIn()
    await page.evaluate(`{ const { now } = Date; Date.now = () => now() + ${2 * HOUR_MS} }`)
    await openKey('session')
    await press('Edit')
    await page.getByLabel('Value', { exact: true }).fill('new')
    await press('Set')
    await page.getByText('The value is set.').waitFor()
    expect(await client.ttl('session')).toBeGreaterThan(HOUR_MS / 2)
    expect(await client.ttl('session')).toBeLessThanOrEqual(HOUR_MS + 2_000)
  })

  deepTest('console: six hidden tabs show a key: one more tab can still be used', async () => {
    await client.set('tabs', 'first')
    await logIn()
    const first = page
    const setVisibility = (state: string) =>
      page.evaluate(`
        Object.defineProperty(document, 'visibilityState', { value: '${state}', configurable: true })
        document.dispatchEvent(new Event('visibilitychange'))`)
    try {
      for (let tab = 0; tab < 6; tab += 1) {
        const watching = page.waitForResponse(/v1\/watch/)
        await openKey('tabs')
        await watching
        await setVisibility('hidden')
        page = await context.newPage()
        await page.goto(`${origin}/#keys`)
      }
    } finally {
      page = first
    }
    await client.set('tabs', 'second')
    await setVisibility('visible')
    await page.locator('pre').getByText('second').waitFor()
  })

  deepTest('console: a proxy answers a watch with 502: the key is followed again', async () => {
    await client.set('proxied', 'first')
    await logIn()
    await page.route('**/v1/watch?*', (route) => route.fulfill({ status: 502 }), { times: 1 })
    await openKey('proxied')
    await page.locator('pre').getByText('first').waitFor()
    await client.set('proxied', 'second')
    await page.locator('pre').getByText('second').waitFor()
  })

  deepTest('console: the login ends during an edit: it goes on after the next login', async () => {
    await logIn()
    const commands = [{ run: ['HSET', 'name', 'old'] }]
    await page.request.post(`${origin}/v1/items/profile`, { data: { commands } })
    await openKey('profile')
    await press('Edit name')
    await page.getByLabel('Value', { exact: true }).fill('unsaved')
    await context.clearCookies()
    // The change makes the page read the key again, which fails.
    await page.request.post(`${origin}/v1/items/profile`, {
      data: { commands: [{ run: ['HSET', 'age', '7'] }] },
      headers: { Authorization: `Bearer ${SECRET}` },
    })
    await page.getByLabel('Password, token or secret').click()
    await page.keyboard.type(SECRET)
    await press('Log in')
    expect(await page.getByLabel('Value', { exact: true }).inputValue()).toBe('unsaved')
    await press('Save')
    await page.getByText('The field is changed.').waitFor()
  })

  deepTest('console: many keys: paging forwards and back', async () => {
    const names = Array.from({ length: 120 }, (_, i) => `page/${String(i).padStart(3, '0')}`)
    await Promise.all(names.map((name) => client.set(name, name)))
    await logIn()
    await page.getByRole('link', { name: 'Keys' }).click()
    await page.getByLabel('Begin with').fill('page/')
    await page.getByLabel('Begin with').press('Enter')
    const rows = page.getByRole('region', { name: 'Table of keys' }).getByRole('rowheader')
    // The first page of all keys, which is shown before, has the same numbers.
    await rows.getByText('page/049').waitFor()
    const shown: string[][] = []
    for (const [said, button] of [
      ['Keys 1 to 50', 'Next'],
      ['Keys 51 to 100', 'Next'],
      ['Keys 101 to 120', 'Previous'],
      ['Keys 51 to 100', 'Previous'],
    ] as const) {
      await page.getByText(said).waitFor()
      shown.push(await rows.allInnerTexts())
      await page.getByRole('button', { name: button }).click()
    }
    expect(shown.slice(0, 3).flat()).toEqual(names)
    expect(shown[3]).toEqual(shown[1])
  })

  deepTest(
    'console: the next page of keys is slow: the current one keeps its numbers',
    async () => {
      const names = Array.from({ length: 120 }, (_, i) => `slow/${String(i).padStart(3, '0')}`)
      await client.setMany(names.map((name) => [name, name]))
      await logIn()
      await page.getByRole('link', { name: 'Keys' }).click()
      await page.getByLabel('Begin with').fill('slow/')
      await page.getByLabel('Begin with').press('Enter')
      const rows = page.getByRole('region', { name: 'Table of keys' }).getByRole('rowheader')
      await rows.getByText('slow/049').waitFor()
      let release = () => {}
      const released = new Promise<void>((resolve) => {
        release = resolve
      })
      await page.route('**/v1/browse?*', (route) => released.then(() => route.continue()))
      await page.getByRole('button', { name: 'Next' }).click()
      await page.getByRole('button', { name: 'Next' }).click()
      expect(await page.getByText(/^Keys \d+ to/).innerText()).toBe('Keys 1 to 50')
      release()
      await rows.getByText('slow/050').waitFor()
      expect(await page.getByText(/^Keys \d+ to/).innerText()).toBe('Keys 51 to 100')
    },
  )

  deepTest('console: values in a list: cut only where there is no space left', async () => {
    await page.setViewportSize({ width: 1400, height: 900 })
    await client.setMany([
      ['cut/a', 'whole '.repeat(16)],
      ['cut/b', 'long '.repeat(100)],
    ])
    await logIn()
    await page.getByRole('link', { name: 'Keys' }).click()
    await page.getByLabel('Begin with').fill('cut/')
    await page.getByLabel('Begin with').press('Enter')
    await page.getByText('2 keys', { exact: true }).waitFor()
    const isCut = await page
      .locator('.preview')
      .evaluateAll((all) => all.map((each) => each.scrollWidth > each.clientWidth))
    expect(isCut).toEqual([false, true])
  })

  deepTest('console: the placement of a typed key: lines join it to its replicas', async () => {
    await client.set('ryan', 'jiang')
    await logIn()
    await page.getByRole('link', { name: 'Placement' }).click()
    await page.getByRole('combobox', { name: 'Key' }).fill('not set yet')
    await page.getByRole('button', { name: 'Find' }).click()
    const chart = page.getByRole('img', { name: 'not set yet is held by' })
    await chart.waitFor()
    const label = await chart.getAttribute('aria-label')
    for (const address of cluster.contactPoints) expect(label).toContain(address)
    expect(await chart.locator('.bond[x1="0"][y1="0"]').count()).toBe(3)
    const rows = page.getByRole('region', { name: 'Table of nodes' }).getByRole('row')
    expect(await rows.count()).toBe(4)
  })

  deepTest('console: by keyboard alone: a key is made, opened and left again', async () => {
    await logIn()
    const { keyboard } = page
    await page.evaluate('document.activeElement.blur()')
    await keyboard.press('n')
    await page.getByLabel('Key', { exact: true }).waitFor()
    await keyboard.type('by-keyboard')
    await keyboard.press('Tab')
    await keyboard.type('value')
    // Kind and time to live come first.
    for (let i = 0; i < 3; i++) await keyboard.press('Tab')
    await keyboard.press('Enter')
    await page.getByRole('heading', { name: 'by-keyboard' }).waitFor()
    expect(await client.get('by-keyboard')).toBe('value')
    expect(await page.evaluate('document.activeElement.textContent')).toBe('by-keyboard')
    await keyboard.press('Tab')
    await keyboard.press('Enter')
    await page.getByRole('heading', { name: 'by-keyboard' }).waitFor({ state: 'detached' })
    await keyboard.press('?')
    await page.getByRole('dialog').waitFor()
    await keyboard.press('Escape')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
  })

  deepTest('console: with a token for reading: nothing offers to write', async () => {
    await client.set('ryan', 'jiang')
    await logIn(makeToken(SECRET, 'read', Date.now() + HOUR_MS))
    await openKey('ryan')
    await page.locator('pre').getByText('jiang').waitFor()
    for (const name of ['New key', 'Edit', 'Delete…']) {
      expect(await page.getByRole('button', { name }).count()).toBe(0)
    }
  })

  test.each(['light', ...deepOnly('dark')] as const)(
    'console: %s: no fault that axe finds',
    async (scheme) => {
      await client.set('ryan', 'jiang')
      await page.emulateMedia({ colorScheme: scheme })
      const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')
      const check = async () => {
        await page.evaluate(`${axe}; undefined`)
        const found = (await page.evaluate('axe.run()')) as {
          passes: { id: string }[]
          violations: { id: string; nodes: { html: string; failureSummary: string }[] }[]
        }
        expect(found.violations.flatMap(({ id, nodes }) => [id, ...nodes])).toEqual([])
        expect(found.passes.map(({ id }) => id)).toContain('color-contrast')
      }
      await page.goto(`${origin}/`)
      await page.getByRole('heading', { name: 'Log in' }).waitFor()
      await check()
      await logIn()
      await check()
      await openKey('ryan')
      await page.getByRole('region', { name: 'Table of replicas' }).waitFor()
      await check()
      await page.getByRole('button', { name: 'Show placement' }).click()
      await page.getByRole('img', { name: 'ryan is held by' }).waitFor()
      await check()
      await page.getByRole('link', { name: 'Changes' }).click()
      await page.getByRole('heading', { name: 'Changes' }).waitFor()
      await check()
      const { key } = await client.files.put('content', { name: 'a.txt' })
      await page.getByRole('link', { name: 'Files' }).click()
      await page.getByRole('link', { name: 'a.txt' }).waitFor()
      await check()
      await client.files.delete(key)
      await page.getByRole('link', { name: 'Users' }).click()
      await page.getByText('There are no other users yet.').waitFor()
      await check()
    },
  )

  deepTest(
    'console: traffic: rates of the members, or a note for a node that counts none',
    async () => {
      await page.route('**/v1/traffic', (route) => route.fulfill({ status: 404 }))
      await logIn()
      await page.getByText('This node does not report its traffic').waitFor()

      let reads = 0
      await page.route('**/v1/traffic', (route) => {
        reads += 2_000
        const members = cluster.contactPoints.map((address, i) => ({
          ...{
            id: cluster.node(i).nodeId,
            address,
            uptimeMs: reads,
            requests: reads,
            reads,
            writes: 0,
          },
          ...{ failures: 0, readMs: { p50: 1, p99: 7 }, writeMs: null },
          ...{ keys: 1, dataBytes: 1, memoryBytes: 1 },
        }))
        return route.fulfill({ json: { atMs: reads, members } })
      })
      // The script stays for later tests, and changes nothing that they see.
      await page.addInitScript(noteLabels)
      await page.reload()
      const chart = page.getByRole('figure').filter({ hasText: 'Requests per second' })
      // Three members, of which each has answered a thousand a second.
      await chart.getByText('3,000').waitFor()
      await page.getByRole('figure').getByText('7 ms').waitFor()
      expect(await page.getByRole('cell', { name: '1,000' }).count()).toBe(3)
      // Two answers in, the chart spans two seconds. Each of them stands below it once.
      await page.locator('html[data-label$=":05"]').waitFor()
      const labels = (await page.evaluate('labels')) as string[]
      const times = labels.filter((text) => /^\d\d:\d\d:\d\d$/.test(text))
      expect(times.filter((text, i) => text === times[i + 1])).toEqual([])
    },
  )

  test('console: hot keys: the hottest first, and each can be opened', async () => {
    await client.set('hot', 'value')
    const hot = { key: 'hot', keyBytes: 3, reads: 300, writes: 100 }
    const long = { key: 'x'.repeat(256), keyBytes: 300, reads: 10, writes: 0 }
    // What nodes tell is estimated from a minute of traffic.
    await page.route('**/v1/hot-keys', (route) =>
      route.fulfill({ json: { requests: 1_000, keys: [hot, long] } }),
    )
    await logIn()
    const rows = page.getByRole('region', { name: 'Table of hot keys' }).getByRole('row')
    await rows.nth(2).waitFor()
    expect((await rows.nth(1).innerText()).split(/\s+/)).toEqual(['hot', '300', '100', '40', '%'])
    expect(await rows.nth(2).getByRole('button').count()).toBe(0)
    await rows.getByRole('button', { name: 'hot' }).click()
    await page.locator('pre').getByText('value').waitFor()
  })

  test('console: hot keys: none is reported: the view does not deny that there is one', async () => {
    await page.route('**/v1/hot-keys', (route) =>
      route.fulfill({ json: { requests: 3, keys: [] } }),
    )
    await logIn()
    await page.getByText('too few samples').waitFor()
  })

  test('console: repair and moves: how far they are', async () => {
    const { total } = await client.repair()
    // Data moves for seconds at most here, so this part of the answer is made up.
    const move = { total: 1_024, done: 312, bytesPerSecond: 2 ** 20, secondsLeft: 40, waiting: [] }
    await page.route('**/v1/status', async (route) => {
      const response = await route.fetch()
      await route.fulfill({ response, json: { ...(await response.json()), move } })
    })
    await logIn()
    await page.getByText('312 of 1,024').waitFor()
    await page.getByText('About 40 s left.').waitFor()
    const run = page.locator('label', { hasText: 'Last requested repair' })
    const said = /([\d,]+) of ([\d,]+) partitions/.exec(await run.innerText())!
    expect(said[1]).toBe(said[2])
    // Each node leads a part of them.
    expect(Number(said[2]!.replace(',', ''))).toBeLessThan(total)
  })

  test('console: services: they follow their keys, and what a record says stays text', async () => {
    await logIn()
    await page.getByRole('link', { name: 'Services' }).click()
    await page.getByText('0 services, 0 instances, 0 healthy.').waitFor()
    const web = { name: 'web', host: 'h1', id: 'a', address: '::1', port: 80, tags: [SCRIPT] }
    await client.set('services/web/h1/broken', { ...web, tags: [{}] })
    await client.set('services/web/h1/a', { ...web, status: 'passing' })
    await page.getByText('1 service, 1 instance, 1 healthy.').waitFor()
    await client.set('services/web/h1/a', { ...web, status: 'maintenance', reason: 'new disk' })
    const row = page.getByRole('row').filter({ hasText: 'maintenance new disk' })
    expect(await row.textContent()).toContain(`[::1]:80${SCRIPT}`)
    await Promise.all(['a', 'broken'].map((id) => client.del(`services/web/h1/${id}`)))
    await row.waitFor({ state: 'detached' })
  })

  deepTest('console: files: uploaded, opened as what they are, and deleted', async () => {
    await logIn()
    await page.getByRole('link', { name: 'Files' }).click()
    await page.getByText('There are no files yet.').waitFor()
    const file = { name: `${SCRIPT}.txt`, mimeType: 'text/plain', buffer: Buffer.from('content') }
    for (const said of ['is stored.', 'is now 2.']) {
      await page.getByLabel('Upload').setInputFiles(file)
      await page.getByText(said).waitFor()
    }
    const opened = context.waitForEvent('page')
    await page.getByRole('link', { name: file.name }).click()
    expect(await (await opened).locator('body').innerText()).toBe('content')
    for (const [button, said] of [
      ['Take one back', '1 upload of'],
      ['Delete', 'is deleted.'],
    ] as const) {
      await page.getByRole('button', { name: 'Delete…' }).click()
      await page.getByRole('button', { name: button, exact: true }).click()
      await page.getByText(said).waitFor()
    }
    await page.getByText('There are no files yet.').waitFor()
  })

  deepTest('console: files: a browser plays a sound', async () => {
    await logIn()
    const seconds = 2
    const head = Buffer.from('RIFF....WAVEfmt ....................data....', 'latin1')
    head.writeUInt32LE(36 + 8_000 * seconds, 4)
    head.writeUInt32LE(16, 16)
    // One channel of 8,000 bytes in a second.
    Buffer.from([1, 0, 1, 0, 64, 31, 0, 0, 64, 31, 0, 0, 1, 0, 8, 0]).copy(head, 20)
    head.writeUInt32LE(8_000 * seconds, 40)
    const sound = Buffer.concat([head, Buffer.alloc(8_000 * seconds, 128)])
    const { key } = await client.files.put(sound, { type: 'audio/wav' })
    await page.goto(`${origin}/v1/files/${key}`)
    await page.waitForFunction('document.querySelector("video, audio").duration === 2')
    await client.files.delete(key)
  })

  test('console: changes: each as it comes', async () => {
    await logIn()
    await page.getByRole('link', { name: 'Changes' }).click()
    await page.getByLabel('Keys that begin with').fill('live/')
    await page.getByRole('button', { name: 'Watch' }).click()
    await page.getByText('Watching. 0 changes so far.').waitFor()
    await client.set('elsewhere', 'unseen')
    await client.set('live/a', '<i>1</i>')
    const rows = page.getByRole('list', { name: 'Changes' }).getByRole('listitem')
    await rows.getByText('<i>1</i>').waitFor()
    await client.del('live/a')
    await rows.getByText('deleted').waitFor()
    expect(await rows.count()).toBe(2)
    await page.getByRole('button', { name: 'Stop' }).click()
    await page.getByRole('button', { name: 'live/a' }).first().click()
    await page.getByText('This key has no value.').waitFor()
  })

  test('console: SQL: rows stay text and keep their digits, and a followed result changes', async () => {
    await client.sql.applySchema('CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT) STRICT')
    await client.sql.write(['INSERT INTO items VALUES (9007199254740993, ?), (2, NULL)', [SCRIPT]])
    await logIn()
    await page.getByRole('link', { name: 'SQL' }).click()
    await page.getByLabel('Query').fill('SELECT * FROM nothing_here')
    await page.getByRole('button', { name: 'Run' }).click()
    await page.getByRole('alert').getByText('nothing_here').waitFor()
    await page.getByLabel('Query').fill('SELECT * FROM items')
    await page.getByRole('button', { name: 'Follow' }).click()
    await page.getByRole('cell', { name: SCRIPT }).waitFor()
    await page.getByRole('cell', { name: '9007199254740993' }).waitFor()
    await page.locator('summary', { hasText: 'Tables' }).click()
    await page.getByText('CREATE TABLE items').waitFor()
    await client.sql.write('DELETE FROM items WHERE id = 2')
    await page.getByText('1 row, 1 change.').waitFor()
    await page.getByRole('button', { name: 'Stop' }).click()
    await client.deletePrefix('sql/')
  })

  test('console: changes: gaps are shown, and repeated changes are not', async () => {
    const change = 'event: change\ndata: {"key":"a","stamp":"1797615765678-0-00","value":1}\n\n'
    const gap = 'event: gap\ndata: {"reason":"the node was too slow"}\n\n'
    const body = `retry: 600000\n${change}${gap}${change}event: heartbeat\ndata: {}\n\n`
    await page.route('**/v1/watch?prefix=', (route) =>
      route.fulfill({ contentType: 'text/event-stream', body }),
    )
    await logIn()
    await page.getByRole('link', { name: 'Changes' }).click()
    await page.getByRole('button', { name: 'Watch' }).click()
    await page.getByText('The connection was lost.').waitFor()
    const rows = page.getByRole('list', { name: 'Changes' }).getByRole('listitem')
    await rows.nth(1).waitFor()
    const texts = await rows.allInnerTexts()
    expect(texts).toHaveLength(2)
    expect(texts[0]).toContain('The node was too slow.')
  })

  deepTest("console: a node is stopped: the other nodes' pages and its own report it", async () => {
    await logIn()
    await cluster.stop(2)
    await page.getByRole('heading', { name: '1 of 3 nodes does not answer' }).waitFor()
    await page.getByText('Each key still has a majority').waitFor()
    await cluster.restart(2)
    await page.getByRole('heading', { name: 'All 3 nodes are up' }).waitFor()
    await cluster.stop(0)
    await page.getByText('This node does not answer.').first().waitFor()
    await cluster.restart(0)
    await page.getByText('This node does not answer.').first().waitFor({ state: 'detached' })
  })
})
