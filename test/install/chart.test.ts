import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { parse, parseAllDocuments } from 'yaml'
import {
  attributeName,
  environmentName,
  nodeFlags,
  parseNodeFlags,
} from '../../packages/cli/src/commands/node-flags'
import { NODE_OPTION_TABLE, parseNodeOptions } from '../../packages/kv/src/base/common/options'
import { VERSION } from '../../packages/kv/src/base/common/version'
import type { Resource } from '../deep/kubernetes/control-plane'
import { ROOT } from '../integration/processes'

const CHART = join(ROOT, 'packaging', 'chart')

function helm(args: readonly string[], values: object = {}) {
  const env = { PATH: process.env.PATH, KUBECONFIG: devNull }
  return spawnSync('helm', args, { env, input: JSON.stringify(values), encoding: 'utf8' })
}

const hasHelm = helm(['version']).status === 0
if (!hasHelm) process.stderr.write('left out, since helm is not installed: ')
const testWithHelm = hasHelm ? test : test.skip

const TEMPLATE = ['template', 'db', CHART, '--namespace', 'shop', '--values', '-']

/** The objects of the release `db`, by kind and name. */
function render(values: object): Record<string, Resource> {
  const { stdout, stderr } = helm(TEMPLATE, values)
  expect(stderr).toBe('')
  const documents = parseAllDocuments(stdout, { version: '1.1' })
  expect(documents.flatMap(({ errors }) => errors)).toEqual([])
  const objects = documents.map((each) => each.toJS()).filter(Boolean)
  return Object.fromEntries(objects.map((each) => [`${each.kind} ${each.metadata.name}`, each]))
}

function containerOf(workload: Resource): Resource {
  return workload.spec.template.spec.containers[0]
}

function variablesOf(workload: Resource): Record<string, string> {
  return Object.fromEntries(
    containerOf(workload).env.map((each: Resource) => [each.name, each.value]),
  )
}

function jobOf(objects: Record<string, Resource>): Resource {
  return Object.values(objects).find(({ kind }) => kind === 'Job')
}

const EVERYTHING = {
  settings: { tls: 'required', 'value-bytes-max': 2_097_152 },
  tlsNames: ['db.example.com'],
  files: { to: 's3://acme/files', awsSecret: 'for-files' },
  backup: {
    to: 's3://acme/db',
    keySecret: 'key',
    awsSecret: 'for-backups',
    serviceAccountAnnotations: { role: 'backups' },
  },
  restore: { from: 's3://acme/old', at: '2026-12-18T16:30Z' },
  traces: { endpoint: 'http://collector:4318' },
  serviceMonitor: { enabled: true, secret: 'monitor', labels: { release: 'prometheus' } },
}

test('chart: its version is that of the program', () => {
  const chart = parse(readFileSync(join(CHART, 'Chart.yaml'), 'utf8'))
  expect(chart).toMatchObject({ version: VERSION, appVersion: VERSION })
})

testWithHelm('chart: helm lint finds nothing', () => {
  const { status, stdout } = helm(['lint', '--strict', CHART, '--values', '-'], EVERYTHING)
  expect([status, stdout.match(/\[(ERROR|WARNING)].*/)]).toEqual([0, null])
})

testWithHelm.each([
  [{ memory: '512Mi' }, '131072', '1'],
  [{ memory: '0.5Gi' }, '131072', '1'],
  [{ memory: '1G' }, '131072', '1'],
  [{ memory: '1024Mi' }, undefined, undefined],
  [{}, undefined, undefined],
  [{ memory: '512Mi', env: { MALLOC_MMAP_THRESHOLD_: 65_536 } }, '65536', '1'],
  [{ memory: '512Mi', env: { GLIBC_TUNABLES: 'glibc.malloc.arena_max=2' } }, '131072', undefined],
])(
  "chart: %j: glibc's threshold is %s, and its limit of arenas %s",
  (values, threshold, arenas) => {
    const variables = variablesOf(render(values)['StatefulSet db'])
    expect([variables.MALLOC_MMAP_THRESHOLD_, variables.MALLOC_ARENA_MAX]).toEqual([
      threshold,
      arenas,
    ])
  },
)

testWithHelm.each([
  [{}, undefined, '1', [9000]],
  [{ cores: null, cpu: 0 }, undefined, '0', [9000]],
  [{ cores: 4 }, '4', '4', [9000, 9001, 9002, 9003, 9004]],
])('chart: %j: the pods get the cores, a request for them, and ports', (values, ...expected) => {
  const nodes = render(values)['StatefulSet db']
  const { resources, ports } = containerOf(nodes)
  const numbers = ports.map((each: Resource) => each.containerPort)
  expect([variablesOf(nodes).CASSIO_CORES, resources.requests.cpu, numbers]).toEqual(expected)
})

testWithHelm('chart: another number of replicas: only the scaler changes', () => {
  const [three, five] = [3, 5].map((replicas) =>
    render({ ...EVERYTHING, replicas, existingSecret: 'mine' }),
  )
  const { 'Deployment db-scaler': scaler, ...others } = five!
  expect(three).toEqual({ ...others, 'Deployment db-scaler': expect.anything() })
  expect(containerOf(scaler).args.join(' ')).toBe('scaler --replicas 5 --statefulset db')
  expect(others['StatefulSet db'].spec).not.toHaveProperty('replicas')
  expect(others).not.toHaveProperty(['Secret db'])
})

testWithHelm(
  'chart: with every feature: nodes accept their settings, and get no backup key',
  () => {
    const objects = render(EVERYTHING)
    const nodes = objects['StatefulSet db']
    const { CASSIO_SECRET_FILE: _, ...variables } = variablesOf(nodes)
    const flags = nodeFlags(NODE_OPTION_TABLE)
    const known = new Map(flags.map(({ name }) => [environmentName(name), attributeName(name)]))
    expect(Object.keys(variables).filter((name) => !known.has(name))).toEqual([
      'POD',
      'OTEL_EXPORTER_OTLP_ENDPOINT',
    ])
    const settingsOf = (pod: string) => {
      const texts = [...known].map(([name, key]) => [key, variables[name]?.replace('$(POD)', pod)])
      const options = parseNodeFlags(flags, Object.fromEntries(texts))
      return parseNodeOptions({ ...options, secret: 'from the secret of the release' })
    }
    const domain = 'db-nodes.shop.svc.cluster.local:9000'
    expect(settingsOf('db-2')).toMatchObject({
      members: [0, 1, 2].map((pod) => `db-${pod}.${domain}`),
      tlsNames: ['db', 'db.shop', 'db.shop.svc', 'db.shop.svc.cluster.local', 'db.example.com'],
      valueBytesMax: 2_097_152,
      files: 's3://acme/files',
    })
    expect(settingsOf('db-3')).toMatchObject({ members: [], join: [domain] })
    expect(containerOf(nodes).resources.limits).toEqual({ memory: '2Gi' })

    expect(JSON.stringify([nodes, objects['ServiceAccount db-nodes']])).not.toMatch(/backup/i)
    expect([objects['Deployment db-backup'], jobOf(objects)].map(containerOf)).toMatchObject([
      {
        args: ['backup', 's3://acme/db', '--every', '5m', '--keep', '14d'],
        envFrom: [{ secretRef: { name: 'for-backups' } }],
      },
      { args: ['restore', 's3://acme/old', '--once', '--at', '2026-12-18T16:30Z'] },
    ])
    expect(objects['ServiceMonitor db'].metadata.labels.release).toBe('prometheus')
    expect(objects['Role db-scaler'].rules).toEqual([
      {
        apiGroups: ['apps'],
        resources: ['statefulsets/scale'],
        resourceNames: ['db'],
        verbs: ['get', 'patch'],
      },
      { apiGroups: [''], resources: ['events'], verbs: ['create'] },
    ])
  },
)

testWithHelm('chart: nodes: listen on both families unless told otherwise, and have a /tmp', () => {
  const [usual, told] = [{}, { listen: '0.0.0.0:9000' }].map(
    (settings) => render({ settings })['StatefulSet db'],
  )
  expect([usual, told].map((each) => variablesOf(each).CASSIO_LISTEN)).toEqual([
    '[::]:9000',
    '0.0.0.0:9000',
  ])
  expect(containerOf(usual).volumeMounts).toContainEqual({ name: 'scratch', mountPath: '/tmp' })
  expect(usual.spec.template.spec.volumes).toContainEqual({ name: 'scratch', emptyDir: {} })
})

testWithHelm('chart: caConfigMap: nodes, backups and restores have its files', () => {
  const objects = render({ ...EVERYTHING, caConfigMap: 'cas' })
  for (const each of [objects['StatefulSet db'], objects['Deployment db-backup'], jobOf(objects)]) {
    const mount = { name: 'ca', mountPath: '/ca', readOnly: true }
    expect(containerOf(each).volumeMounts).toContainEqual(mount)
    expect(each.spec.template.spec.volumes).toContainEqual({
      name: 'ca',
      configMap: { name: 'cas' },
    })
  }
})

testWithHelm('chart: backup and restore: all values reach the commands; one claim', () => {
  const common = { to: '/backup/db', keySecret: 'key', claim: 'disk' }
  const objects = render({
    backup: { ...common, keep: 'forever', full: true, args: ['--keyspace', 'shop'] },
    restore: { from: '/backup/db', cluster: 36_686_012, rf: 3, args: ['--skip-users'] },
  })
  const workloads = [objects['Deployment db-backup'], jobOf(objects)]
  expect(workloads.map((each) => containerOf(each).args.join(' '))).toEqual([
    'backup /backup/db --every 5m --full --keyspace shop',
    'restore /backup/db --once --cluster 36686012 --rf 3 --skip-users',
  ])
  for (const workload of workloads) {
    const { args, resources } = containerOf(workload)
    expect(args.filter((each: unknown) => typeof each !== 'string')).toEqual([])
    expect(resources.requests['ephemeral-storage']).toBe('1Gi')
    // The scheduler places the first pod only if the rule selects that pod itself.
    const { metadata, spec } = workload.spec.template
    const [{ labelSelector }] =
      spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution
    const [{ key, values }] = labelSelector.matchExpressions
    expect(metadata.labels).toMatchObject(labelSelector.matchLabels)
    expect(values).toContain(metadata.labels[key])
  }
})

testWithHelm('chart: restore: values answer the plan; an incomplete one is not repeated', () => {
  const restore = { from: 's3://acme/db', renameDatacenters: 'east=north,west=south', accept: true }
  const job = jobOf(render({ restore }))
  expect(containerOf(job).args.join(' ')).toBe(
    'restore s3://acme/db --once --rename-datacenters east=north,west=south --accept',
  )
  expect(job.spec.podFailurePolicy.rules).toEqual([
    { action: 'FailJob', onExitCodes: { operator: 'In', values: [1] } },
  ])
})

const WEST = { datacenter: 'west', join: ['db-nodes.east.svc:9000'], existingSecret: 'shared' }

testWithHelm('chart: a second datacenter: its pods only join, and its scaler adds them', () => {
  const objects = render({ ...WEST, replicationFactor: 2, leave: true })
  const domain = 'db-nodes.shop.svc.cluster.local'
  const variables = variablesOf(objects['StatefulSet db'])
  expect(variables).not.toHaveProperty('CASSIO_MEMBERS')
  expect(variables).toMatchObject({
    CASSIO_DATACENTER: 'west',
    CASSIO_JOIN: `${domain}:9000,db-nodes.east.svc:9000`,
  })
  const scaler = objects['Deployment db-scaler']
  expect(containerOf(scaler).args.slice(5)).toEqual(['--place=west', '--rf=2', '--leave'])
  expect(variablesOf(scaler)).toMatchObject({
    CASSIO_CONTACT: `db-0.${domain}:9000,db-1.${domain}:9000,db-nodes.east.svc:9000`,
    CASSIO_SCALER_DOMAIN: domain,
  })
})

testWithHelm('chart: values that look like YAML, numbers or variables: stay text', () => {
  const odd = 'a: "b" #c\n- {{ d }}\\ é $(POD)'
  const texts = { odd, yes: true, no: 'no', count: 12_345_678 }
  const objects = render({
    name: 'on',
    image: odd,
    existingSecret: '1e3',
    env: texts,
    podAnnotations: texts,
    backup: { to: 's3://acme/a: $(b)', unencrypted: true },
  })
  const nodes = objects['StatefulSet on']
  const asText = { odd, yes: 'true', no: 'no', count: '12345678' }
  const unexpanded = odd.replace('$', () => '$$')
  expect(nodes.spec.template.metadata.annotations).toMatchObject(asText)
  expect(variablesOf(nodes)).toMatchObject({ ...asText, odd: unexpanded })
  expect(containerOf(nodes).image).toBe(odd)
  expect(nodes.spec.template.spec.volumes[0].secret.secretName).toBe('1e3')
  expect(containerOf(objects['Deployment on-backup']).args[1]).toBe('s3://acme/a: $$(b)')
})

testWithHelm.each([
  [{ replicas: 2 }, 'set replicas to 3 or more'],
  [{ replicaCount: 5 }, 'replicaCount'],
  [{ memory: '2GB' }, 'memory'],
  [{ cores: 3 }, 'cores'],
  [{ cores: 8 }, '8 cores need 3136Mi of memory, not 2Gi'],
  [{ settings: { cores: 2 } }, 'sets the option cores itself'],
  [{ name: '1.db' }, 'cannot name a Service'],
  [{ settings: { members: 'a:1' } }, 'sets the option members itself'],
  [{ settings: { listen: '127.0.0.1:9000' } }, 'set listen to [::]:9000'],
  [{ backup: { to: 's3://acme/db' } }, 'backup.keySecret'],
  [{ backup: { to: '/backup/db', keySecret: 'key' } }, 'needs backup.claim'],
  [{ restore: { rf: 3, renameDatacenters: 'a=b' } }, 'exclude each other'],
  [{ ...WEST, datacenter: '' }, 'join needs datacenter'],
  [{ ...WEST, existingSecret: '' }, 'join needs the secret'],
  [{ leave: true }, 'leave needs join'],
  [{ serviceMonitor: { enabled: true } }, 'needs serviceMonitor.secret'],
])('chart: %j: is refused, and the message says %s', (values, text) => {
  expect(helm(TEMPLATE, values)).toMatchObject({ status: 1, stderr: expect.stringContaining(text) })
})

/**
 * Renders the chart against an API server that knows the kinds of `known`, and has `installed`.
 * @returns all that Helm prints.
 */
async function renderOver(known: Resource[], installed: Resource[]): Promise<string> {
  const groups: object[] = []
  const answers: Resource = {
    '/version': { gitVersion: 'v1.34.0' },
    '/api': { versions: ['v1'] },
    '/apis': { groups },
  }
  for (const { apiVersion: groupVersion, kind } of [...known, { apiVersion: 'v1', kind: 'Pod' }]) {
    const [name, version] = groupVersion.split('/')
    const root = version === undefined ? '/api/v1' : `/apis/${groupVersion}`
    if (version && !answers[root]) groups.push({ name, versions: [{ groupVersion, version }] })
    const plural = `${kind.toLowerCase()}s`
    answers[root] ??= { groupVersion, resources: [] }
    answers[root].resources.push({ name: plural, kind, namespaced: true })
    const found = installed.find((each) => each.kind === kind)
    if (found) answers[`${root}/namespaces/shop/${plural}/${found.metadata.name}`] = found
  }
  const server = createServer(({ url }, response) => {
    const answer = answers[url!.split('?')[0]!]
    response.writeHead(answer === undefined ? 404 : 200, { 'content-type': 'application/json' })
    response.end(JSON.stringify(answer ?? {}))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const flags = ['--dry-run=server', '--disable-openapi-validation', '--take-ownership']
  const args = [...TEMPLATE.slice(0, -2), ...flags, '--is-upgrade', '--kube-apiserver', address]
  const env = { PATH: process.env.PATH, KUBECONFIG: devNull, KUBECACHEDIR: devNull }
  return new Promise<string>((resolve) => {
    execFile('helm', args, { env }, (_, stdout, stderr) => resolve(stdout + stderr))
  }).finally(() => server.close())
}

testWithHelm('chart: an upgrade: keeps the secret of the nodes, or is refused', async () => {
  const objects = render({})
  const { 'StatefulSet db': nodes, 'Secret db': secret } = objects
  const withOwn = render({ existingSecret: 'mine' })['StatefulSet db']
  const over = (...installed: Resource[]) => renderOver(Object.values(objects), installed)
  expect(await over(nodes, secret)).toContain(secret.data.secret)
  expect(await over(nodes)).toContain('the Secret db is gone')
  expect(await over(withOwn, secret)).toContain('from the Secret mine')
})

testWithHelm('chart: fewer cores and too little memory for the former lanes: refused', async () => {
  const objects = render({ cores: 8, memory: '8Gi' })
  const installed = [objects['StatefulSet db'], objects['Secret db']]
  expect(await renderOver(Object.values(objects), installed)).toContain('lower cores first')
})

testWithHelm('chart: pods run without their StatefulSet: an upgrade is refused', async () => {
  const objects = render({})
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'db-1' } }
  const over = (...installed: Resource[]) =>
    renderOver(Object.values(objects), [objects['Secret db'], ...installed])
  expect(await over(pod)).toContain('would stop all pods but db-0')
  expect(await over(pod, objects['StatefulSet db'])).toContain('kind: StatefulSet')
  expect(await over()).toContain('kind: StatefulSet')
})
