import { execFile, spawnSync } from 'node:child_process'
import { createHash, X509Certificate } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import {
  type CertifiedKey,
  createAuthority,
  createClientCertificate,
  createNodeCertificate,
} from '@cassiopeia/env'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import type { Browser, Page } from 'playwright-core'
import { DEADLINE_MS } from '../integration/world'
import { byTier, deepTest } from '../tiers'
import { describeWithChromium, startChromium } from './chromium'

const { buildConsole } = require('../../scripts/console') as { buildConsole(): unknown }

/** Users of a real cluster, with curl and in a real browser. */

const SECRET = 'a secret of this test, long enough'
const PASSWORD = 'pass:wörd'
const MARKUP = '<img src=x onerror=alert(1)>'
const hasCurl = spawnSync('curl', ['--version']).status === 0

let cluster: LoopbackCluster
let origin = ''
let secureOrigin = ''

const folder = mkdtempSync(join(tmpdir(), 'cassio-users-'))
const authority = createAuthority({ days: 30 })
const ofNode = createNodeCertificate(authority, ['127.0.0.1'], { days: 10 })
const ca = save('ca.crt', authority.cert)

function save(name: string, text: string): string {
  writeFileSync(join(folder, name), text, { mode: 0o600 })
  return join(folder, name)
}

function saveBoth(name: string, { cert, key }: CertifiedKey): [string, string] {
  return [save(`${name}.crt`, cert), save(`${name}.key`, key)]
}

async function asRoot(method: string, path: string, body?: unknown): Promise<string> {
  const headers = { Authorization: `Bearer ${SECRET}` }
  const response = await fetch(origin + path, { method, headers, body: JSON.stringify(body) })
  expect(response.ok).toBe(true)
  return response.text()
}

const addUser = (name: string, ...grants: object[]) =>
  asRoot('POST', '/v1/users', { name, password: PASSWORD, grants })

beforeAll(async () => {
  const [tlsCert, tlsKey] = saveBoth('node', ofNode)
  cluster = await startCluster({
    nodes: 1,
    node: { secret: SECRET, partitionBits: byTier(10, 12), tlsCert, tlsKey, tlsCa: ca },
  })
  secureOrigin = `https://${cluster.contactPoints[0]}`
  origin = `http://${cluster.contactPoints[0]}`
  for (const key of ['orders/1', 'prices/1', 'staff/1']) await asRoot('PUT', `/v1/keys/${key}`, 1)
})

afterAll(async () => {
  await cluster?.close()
  rmSync(folder, { recursive: true })
})

const describeWithCurl = hasCurl ? describe : describe.skip

describeWithCurl('http: curl', () => {
  async function curl(path: string, ...flags: string[]): Promise<string> {
    const all = ['-q', '-sS', '--noproxy', '*', '--cacert', ca, ...flags, secureOrigin + path]
    return (await promisify(execFile)('curl', all)).stdout
  }

  test('http: curl: logs in with -u, and with a token in a file', async () => {
    await addUser('script', { kind: 'read', prefix: 'orders/' })
    const issued = await curl('/v1/tokens?ttl=1h', '-u', `script:${PASSWORD}`, '-X', 'POST')
    const file = save('header', `Authorization: Bearer ${JSON.parse(issued).token}\n`)
    expect(await curl('/v1/keys/orders/1', '-H', `@${file}`)).toBe('1')
    expect(await curl('/v1/keys/staff/1', '-H', `@${file}`)).toContain('CASSIO_FORBIDDEN')
  })

  test('http: curl: a client certificate logs in only a user that may use one', async () => {
    await addUser('robot', { kind: 'read', prefix: 'orders/' })
    const signedBy = (issuer: CertifiedKey, ...more: string[]) => {
      const [cert, key] = saveBoth('robot', createClientCertificate(issuer, 'robot', { days: 1 }))
      return curl('/v1/keys/orders/1', '--cert', cert, '--key', key, ...more)
    }
    expect(await signedBy(authority)).toContain('CASSIO_UNAUTHORIZED')
    await asRoot('PATCH', '/v1/users/robot', { byCertificate: true })
    expect(await signedBy(authority)).toBe('1')
    expect(await signedBy(authority, '-H', 'Sec-Fetch-Site: cross-site')).toContain('other sites')
    expect(await signedBy(createAuthority({ days: 1 }))).toContain('CASSIO_UNAUTHORIZED')
  })
})

describeWithChromium('console: users', () => {
  let browser: Browser

  beforeAll(async () => {
    buildConsole()
    const key = new X509Certificate(ofNode.cert).publicKey.export({ type: 'spki', format: 'der' })
    const spki = createHash('sha256').update(key).digest('base64')
    browser = await startChromium([`--ignore-certificate-errors-spki-list=${spki}`])
  })

  afterAll(() => browser?.close())

  async function logIn(name: string, password = PASSWORD, at = origin): Promise<Page> {
    const page = await browser.newPage()
    page.setDefaultTimeout(DEADLINE_MS)
    await page.goto(`${at}/`)
    await page.getByLabel('Name').fill(name)
    await page.getByLabel('Password').fill(password)
    await page.getByRole('button', { name: 'Log in' }).click()
    await page.getByText(`Logged in as ${name || 'default'}`).waitFor()
    return page
  }

  const viewsOf = (page: Page) =>
    page.getByRole('navigation', { name: 'Views' }).getByRole('link').allInnerTexts()

  async function expectAccessible(page: Page): Promise<void> {
    await page.evaluate(`${readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')}; 0`)
    expect(await page.evaluate('axe.run().then((found) => found.violations)')).toEqual([])
  }

  deepTest('console: header: all views and a login at 1,280 pixels: one row', async () => {
    const rowsOf = async (page: Page) => {
      await page.setViewportSize({ width: 1_280, height: 720 })
      const parts = await page.getByRole('banner').locator('a, select, button, span.quiet').all()
      const boxes = await Promise.all(parts.map((part) => part.boundingBox()))
      await page.close()
      const middles = boxes.map((box) => box!.y + box!.height / 2)
      return Math.max(...middles) - Math.min(...middles) < 8 ? 'one row' : `rows at ${middles}`
    }
    const root = await logIn('', SECRET)
    expect(await viewsOf(root)).toHaveLength(10)
    expect(await rowsOf(root)).toBe('one row')
    const name = 'reporting-service-of-the-second-datacentre'
    await addUser(name, { kind: 'read', prefix: '' }, { kind: 'metrics' }, { kind: 'files' })
    expect(await rowsOf(await logIn(name))).toBe('one row')
  })

  test('console: a user with some prefixes: sees these, and sends nothing that is refused', async () => {
    await addUser(
      'ryan',
      { kind: 'write', prefix: 'orders/' },
      { kind: 'read', prefix: 'prices/' },
      { kind: 'write-only', prefix: 'inbox/' },
    )
    const page = await logIn('ryan')
    expect(await viewsOf(page)).toEqual(['Keys', 'Placement', 'Changes', 'Locks'])
    const rows = page.getByRole('region', { name: 'Table of keys' }).getByRole('rowheader')
    await page.getByLabel('Layout').selectOption('List by key')
    await rows.getByText('orders/1').waitFor()
    expect(await rows.allInnerTexts()).toEqual(['orders/1', 'prices/1'])
    for (const [name, edits] of [
      ['prices/1', 0],
      ['orders/1', 1],
    ] as const) {
      await page.getByRole('button', { name }).click()
      await page.getByRole('region', { name }).locator('pre').waitFor()
      expect(await page.getByRole('button', { name: 'Edit' }).count()).toBe(edits)
    }
    await expectAccessible(page)
    await page.getByRole('button', { name: 'New key' }).click()
    await page.getByLabel('Key', { exact: true }).fill('inbox/1')
    await page.getByLabel('Value', { exact: true }).fill('sent')
    await page.getByRole('button', { name: 'Set', exact: true }).click()
    await page.getByRole('region', { name: 'New key' }).waitFor({ state: 'detached' })
    expect(await asRoot('GET', '/v1/keys/inbox/1')).toBe('sent')
    await page.getByRole('link', { name: 'Placement' }).click()
    await page.getByRole('img', { name: 'orders/1 is held by' }).waitFor()
    await asRoot('PATCH', '/v1/users/ryan', { grant: [{ kind: 'metrics' }] })
    await page.getByRole('link', { name: 'Cluster' }).click()
    await page.getByRole('region', { name: 'Table of members' }).waitFor()
    expect(await asRoot('GET', '/v1/refusals')).not.toContain('ryan')
    await asRoot('DELETE', '/v1/users/ryan')
    await page.getByRole('heading', { name: 'Log in' }).waitFor()
    await page.close()
  })

  deepTest('console: over https: a Secure cookie, and when the certificate expires', async () => {
    await addUser('ops', { kind: 'metrics' })
    const page = await logIn('ops', PASSWORD, secureOrigin)
    expect(await page.context().cookies()).toMatchObject([{ secure: true, httpOnly: true }])
    expect(await viewsOf(page)).toEqual(['Cluster'])
    const row = page.getByRole('region', { name: 'Table of encryption' }).getByRole('row').nth(1)
    expect(await row.innerText()).toMatch(/optional\s+from files\s+in (9|10) d/)
    await expectAccessible(page)
    await page.getByRole('button', { name: 'Log out' }).click()
    await page.getByRole('heading', { name: 'Log in' }).waitFor()
    expect(await page.context().cookies()).toEqual([])
    await page.close()
  })

  test('console: users and refusals: shown for the secret; markup in them stays text', async () => {
    await addUser('ada', { kind: 'write', prefix: MARKUP }, { kind: 'files' })
    const headers = { Authorization: `Basic ${Buffer.from(`ada:${PASSWORD}`).toString('base64')}` }
    await (await fetch(`${origin}/v1/keys/a${encodeURIComponent(MARKUP)}`, { headers })).text()
    await asRoot('PATCH', '/v1/users/ada', { limits: { connections: 20 } })
    const page = await logIn('', SECRET)
    await page.getByRole('link', { name: 'Users' }).click()
    await page.getByRole('cell', { name: 'connections: 20' }).waitFor()
    await page.getByRole('region', { name: 'Table of users' }).getByText(MARKUP).waitFor()
    await page.getByRole('region', { name: 'Table of refusals' }).getByText(`a${MARKUP}`).waitFor()
    expect(await page.locator('img').count()).toBe(0)
    await expectAccessible(page)
    await page.close()
  })
})
