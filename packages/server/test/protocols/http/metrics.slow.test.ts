import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { makeToken, type NodeStatus } from '@cassiopeia/protocol'
import { parse } from 'yaml'
import { DATACENTER_METRICS } from '../../../../kv/src/services/reports/datacenter-metrics'
import { KEYSPACE_METRICS } from '../../../../kv/src/services/reports/keyspace-metrics'
import { LANE_UP } from '../../../../kv/src/services/reports/machine'
import { METRICS } from '../../../../kv/src/services/reports/metrics'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { ask } from './http-client'

interface Series {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

const root = resolve(__dirname, '../../../../..')

async function metricsOf(cluster: SimulatedCluster, node = 0): Promise<string> {
  const { status, headers, body } = await ask(cluster, 'GET', '/metrics', { node })
  expect([status, headers['content-type']]).toEqual([
    200,
    'text/plain; version=0.0.4; charset=utf-8',
  ])
  return body
}

/** As Prometheus reads it. */
function seriesIn(text: string): Series[] {
  return text.split('\n').flatMap((line) => {
    if (line === '' || line.startsWith('#')) return []
    const [, name, , pairs = '', value] = /^([a-z_]+)(\{(.*)\})? (\S+)$/.exec(line)!
    const labels = [...pairs.matchAll(/([a-z]+)="((?:[^"\\]|\\.)*)"(?:,|$)/g)]
    expect(labels.map(([whole]) => whole).join('')).toBe(pairs)
    return {
      name: name!,
      labels: Object.fromEntries(labels.map(([, label, text]) => [label!, text!])),
      value: Number(value),
    }
  })
}

/** The rows of docs/reference/metrics.md for what a node has given. */
function rowsFor(text: string): string[] {
  const series = seriesIn(text)
  return METRICS.map(({ name, help }) => {
    const own = series.find((each) => each.name.replace(/_bucket$/, '') === name)
    const labels = Object.keys(own?.labels ?? {}).filter((label) => label !== 'le')
    const shown = labels.length === 0 ? '' : `{${labels.join()}}`
    return `| \`${name}${shown}\` | ${help} |`
  })
}

/** The reports of a node in west, which has written to a keyspace and then lost the home. */
async function cutOffWest(): Promise<{ text: string; status: NodeStatus }> {
  let reports!: { text: string; status: NodeStatus }
  const options = {
    datacenters: { east: 1, west: 2 },
    node: { partitionBits: 10, home: 'east' },
    seed: 'cut',
  }
  await withCluster(options, async (cluster) => {
    const node = cluster.nodesIn('west')[0]!
    const send = async (method: string, path: string, body: string) =>
      expect((await ask(cluster, method, path, { node, body })).status).toBeLessThan(300)
    await send('POST', '/v1/keyspaces', JSON.stringify({ name: 'carts', quotaBytes: 5_000 }))
    await send('PUT', '/v1/keys/a?keyspace=carts&consistency=EACH_QUORUM', 'x'.repeat(1_000))
    await send('POST', '/v1/counters/n?keyspace=carts', '')
    cluster.cutDatacenter('east')
    await cluster.advance(10_000)
    await send('PUT', '/v1/keys/b?consistency=LOCAL_QUORUM', '1')
    await cluster.advance(3_000)
    const status = JSON.parse((await ask(cluster, 'GET', '/v1/status', { node })).body)
    reports = { text: await metricsOf(cluster, node), status }
  })
  return reports
}

describe('http: metrics', () => {
  let west: Awaited<ReturnType<typeof cutOffWest>>
  beforeAll(async () => {
    west = await cutOffWest()
  })

  test('http: metrics: docs/reference/metrics.md has all that a node gives, and nothing else', async () => {
    // Only a node with TLS has the metrics of its certificate. Those of a bucket need `files`.
    const node = { secret: 'sesame', files: 'local' }
    const headers = { Authorization: 'Bearer sesame' }
    await withCluster({ nodes: 3, seed: 'metrics', node }, async (cluster) => {
      expect((await ask(cluster, 'PUT', '/v1/keys/k', { body: '1', headers })).status).toBe(204)
      const body = JSON.stringify({ name: 'ann', byCertificate: true, limits: { connections: 1 } })
      expect((await ask(cluster, 'POST', '/v1/users', { body, headers })).status).toBe(201)
      await cluster.advance(4_000)
      cluster.kill(2)
      await cluster.advance(10_000)
      const text = (await ask(cluster, 'GET', '/metrics', { headers })).body
      const doc = readFileSync(resolve(root, 'docs/reference/metrics.md'), 'utf8')
      const rows = doc.split('\n').filter((line) => /^\| `[a-z]+_/.test(line))
      expect(rows).toEqual(rowsFor(text + west.text))
      const histograms = /^Names that end in .*$/m.exec(doc)![0]
      for (const { name, type } of METRICS) {
        const other = histograms.includes(`\`${name}\``) ? 'histogram' : 'gauge'
        expect([name, type]).toEqual([name, name.endsWith('_total') ? 'counter' : other])
      }

      const given = [...text.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name)
      const missing = METRICS.map(({ name }) => name).filter((name) => !given.includes(name))
      // What has no value yet is left out.
      expect(missing).toEqual([
        'cassiopeia_tls_ca_expiry_time_seconds',
        'cassiopeia_repair_unverified_seconds',
        'cassiopeia_backup_age_seconds',
        'cassiopeia_backup_interval_seconds',
        'cassiopeia_backup_test_age_seconds',
        'cassiopeia_restore_done_ratio',
        'cassiopeia_leases_held',
        'cassiopeia_leases_overdue',
        ...[...DATACENTER_METRICS, ...KEYSPACE_METRICS].map(({ name }) => name),
      ])
    })
  })

  test('http: metrics: a datacenter is cut off: status and metrics show it, and keyspaces', async () => {
    const { text, status } = west
    const series = seriesIn(text)
    const values = (name: string) => {
      const own = series.filter((each) => each.name === `cassiopeia_${name}`)
      return Object.fromEntries(own.map((each) => [Object.values(each.labels).join(), each.value]))
    }
    const none = { whole: 0, degraded: 0, unavailable: 0 }
    expect(status.datacenters).toMatchObject([
      { name: 'east', isHome: true, membersAlive: 0, partitions: { ...none, unavailable: 2_048 } },
      { name: 'west', isOwn: true, hintBytes: 0, partitions: { ...none, whole: 2_048 } },
    ])
    expect(status.hints.bytes).toBeGreaterThan(0)
    expect(values('datacenter_hints_bytes')).toEqual({ east: status.hints.bytes, west: 0 })
    expect(values('datacenter_replicas')).toEqual({ 'east,true,false': 1, 'west,false,true': 2 })
    expect(values('datacenter_members')).toMatchObject({ 'east,silent': 1, 'west,alive': 2 })
    expect(values('datacenter_traffic_bytes_total')['east,sent']).toBeGreaterThan(1_000)
    expect(values('requests_forwarded_total')).toEqual({ '': 1 })
    expect(values('keyspace_quota_bytes')).toEqual({ carts: 5_000 })
    expect(values('keyspace_bytes').carts).toBeGreaterThan(1_000)
    // A node samples its first request.
    expect(values('keyspace_requests_total')).toEqual({ default: 0, carts: 129 })
  })

  test('http: metrics: connections of clients: those by HTTP, too', async () => {
    await withCluster({ nodes: 1, seed: 'metrics' }, async (cluster) => {
      const accepted = async () =>
        seriesIn(await metricsOf(cluster)).find(
          ({ name }) => name === 'cassiopeia_client_connections_accepted_total',
        )!.value
      const before = await accepted()
      await ask(cluster, 'GET', '/v1/keys/k')
      // Whoever only asks how the node is, is no client.
      await ask(cluster, 'GET', '/health/live')
      expect((await accepted()) - before).toBe(2)
    })
  })

  test('http: metrics: histograms of requests: are cumulative, and count every request', async () => {
    await withCluster({ nodes: 3, seed: 'histograms' }, async (cluster) => {
      const client = await connectClient(cluster)
      const keys = Array.from({ length: 90 }, (_, i) => `key ${i}`)
      await cluster.run(client.setMany(keys.map((key) => [key, 1])))
      await cluster.run(client.getMany(keys, { consistency: 'ONE' }))
      await cluster.run(client.increment('count'))
      await cluster.run(client.disconnect())
      const counts: Record<string, number> = {}
      for (const node of [0, 1, 2]) {
        const all = seriesIn(await metricsOf(cluster, node))
        const ofRequests = (part: string) =>
          all.filter(({ name }) => name === `cassiopeia_request_duration_seconds_${part}`)
        for (const { labels, value } of ofRequests('count')) {
          const { verb, level, outcome } = labels
          const name = `${verb} ${level} ${outcome}`
          counts[name] = (counts[name] ?? 0) + value
          const buckets = ofRequests('bucket')
            .filter(({ labels: own }) => own.verb === verb && own.level === level)
            .map((each) => each.value)
          expect(buckets).toEqual([...buckets].sort((a, b) => a - b))
          expect(buckets.at(-1)).toBe(value)
        }
        const sum = ofRequests('sum').reduce((all, each) => all + each.value, 0)
        // A read at ONE from the node's own memory takes no simulated time.
        expect(sum > 0).toBe(ofRequests('count').some(({ labels }) => labels.verb !== 'read'))
        expect(sum).toBeLessThan(2)
      }
      expect(counts).toEqual({
        'write QUORUM ok': 90,
        'read ONE ok': 90,
        'atomic SERIAL ok': 1,
      })
    })
  })

  test('http: metrics: a node is down: partitions are degraded, then unavailable', async () => {
    await withCluster({ nodes: 3, seed: 'degraded' }, async (cluster) => {
      const partitions = async () => {
        const all = seriesIn(await metricsOf(cluster))
        const own = all.filter(({ name }) => name === 'cassiopeia_partitions')
        return own.map(({ labels, value }) => [labels.state, value])
      }
      const states = [
        [4_096, 0, 0],
        [0, 4_096, 0],
        [0, 0, 4_096],
      ]
      for (const [down, [whole, degraded, unavailable]] of states.entries()) {
        if (down > 0) cluster.kill(down)
        await cluster.advance(100)
        expect(await partitions()).toEqual([
          ['whole', whole],
          ['degraded', degraded],
          ['unavailable', unavailable],
        ])
      }
    })
  })

  test('http: metrics: with a secret: only with a token', async () => {
    const secret = 'a secret'
    await withCluster({ nodes: 1, seed: 1, node: { secret } }, async (cluster) => {
      expect((await ask(cluster, 'GET', '/metrics')).status).toBe(401)
      const nowMs = cluster.machine(0).ports.clock.wallMs()
      const token = makeToken(secret, 'read', nowMs + 1_000)
      const headers = { Authorization: `Bearer ${token}` }
      expect((await ask(cluster, 'GET', '/metrics', { headers })).status).toBe(200)
    })
  })
})

describe('monitoring: what is shipped for Prometheus and Grafana', () => {
  const names = new Set(
    [...METRICS, LANE_UP].flatMap(({ name, type }) =>
      type === 'histogram' ? ['_bucket', '_sum', '_count'].map((part) => name + part) : [name],
    ),
  )
  const namesIn = (text: string) => text.match(/\b(?:cassiopeia|process)_[a-z_]+/g) ?? []

  test('monitoring: alerts: each asks for metrics that exist', () => {
    const text = readFileSync(resolve(root, 'packaging/monitoring/alerts.yaml'), 'utf8')
    const { groups } = parse(text) as { groups: { rules: { alert: string; expr: string }[] }[] }
    const rules = groups.flatMap((group) => group.rules)
    expect(rules.length).toBeGreaterThan(5)
    for (const { alert, expr } of rules) {
      const asked = namesIn(expr)
      expect([alert, asked.filter((name) => !names.has(name))]).toEqual([alert, []])
      expect([alert, asked.length > 0 || expr.startsWith('up{')]).toEqual([alert, true])
    }
  })

  test('monitoring: the dashboard: each panel asks for metrics that exist', () => {
    const path = resolve(root, 'packaging/monitoring/grafana-dashboard.json')
    const { panels } = JSON.parse(readFileSync(path, 'utf8')) as {
      panels: { id: number; title: string; type: string; targets?: { expr: string }[] }[]
    }
    const charts = panels.filter(({ type }) => type !== 'row')
    expect(charts.length).toBeGreaterThan(10)
    expect(new Set(panels.map(({ id }) => id)).size).toBe(panels.length)
    for (const { title, targets = [] } of charts) {
      const asked = targets.map(({ expr }) => namesIn(expr))
      expect([title, asked.flat().filter((name) => !names.has(name))]).toEqual([title, []])
      expect([title, asked.every((each) => each.length > 0)]).toEqual([title, true])
    }
  })
})
