import { inspect } from 'node:util'
import { openBucket } from '@cassiopeia/bucket'
import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { nodePortsWithHttp } from '@cassiopeia/env'
import { startCluster, startNode } from '@cassiopeia/server'
import pino from 'pino'

const SECRET = 'made-up-for-this-test'

/** The path by which enumerable fields lead to `secret`. `console.dir` and JSON follow these. */
function pathTo(secret: string, root: unknown): string | undefined {
  const paths = new Map<unknown, string>([[root, '']])
  for (const [value, path] of paths) {
    if (typeof value === 'string' && value.includes(secret)) return path
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) continue
    const fields = value instanceof Map || value instanceof Set ? [...value] : value
    for (const [name, field] of Object.entries(fields)) {
      if (!paths.has(field)) paths.set(field, `${path}.${name}`)
    }
  }
  return undefined
}

function expectHidden(secret: string, objects: object): void {
  const paths = Object.entries(objects).map(([name, each]) => pathTo(secret, { [name]: each }))
  expect(paths.filter(Boolean)).toEqual([])
  for (const [name, object] of Object.entries(objects)) {
    const texts = [inspect(object, { depth: 6, showHidden: true })]
    pino({}, { write: (line) => void texts.push(line) }).info({ object })
    expect([name, texts.join().includes(secret)]).toEqual([name, false])
  }
}

async function checkClient(secret: string, options: ClientOptions): Promise<void> {
  const client = new CassioClient(options)
  try {
    await client.connect()
    const objects = {
      client,
      prefixed: client.withPrefix('p'),
      keyspace: client.keyspace('other'),
      hash: client.hashAt('h'),
      staged: client.stage('s'),
      watch: client.watch(),
      mirror: client.mirror('m'),
      lease: await client.lease('a'),
      retaking: await client.lease('b', { retake: true }),
      lock: await client.coordination.lock('l'),
      transaction: await client.transaction((transaction) => transaction),
      error: await client.get('k', { consistency: 'THREE' }).catch((error) => error),
    }
    await Promise.all([objects.watch.started, objects.mirror.ready])
    expectHidden(secret, objects)
  } finally {
    await client.disconnect()
  }
}

test('logging: real nodes, and clients with each login: no credential is shown', async () => {
  const cluster = await startCluster({ nodes: 1, node: { secret: SECRET } })
  const options = { contactPoints: cluster.contactPoints, timeoutMs: 60_000 }
  const root = new CassioClient({ ...options, secret: SECRET })
  try {
    await root.connect()
    await root.access.addUser('ann', { password: SECRET, grants: [{ kind: 'write', prefix: '' }] })
    const tls = { ca: await cluster.ca() }
    await checkClient(SECRET, { ...options, secret: SECRET })
    await checkClient(SECRET, { ...options, tls, user: 'ann', password: () => SECRET })
    expectHidden(SECRET, { cluster, node: cluster.node(0), members: cluster.members })
  } finally {
    await root.disconnect()
    await cluster.close()
  }
})

test('logging: a simulated cluster and its client: the secret is not shown', async () => {
  const cluster = await startCluster({ simulated: true, nodes: 2, node: { secret: SECRET } })
  const { contactPoints, simulation } = cluster
  const ports = cluster.clientPorts()
  try {
    await cluster.run(checkClient(SECRET, { contactPoints, ports, secret: SECRET }))
    expectHidden(SECRET, { cluster, simulation, ports })
  } finally {
    await cluster.close()
  }
})

test('logging: tokens, private keys, buckets and wrong options: no credential is shown', async () => {
  const variables = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: SECRET }
  const url = `cassio://ann:${SECRET}@127.0.0.1:1`
  const errorOf = (make: () => unknown) =>
    Promise.resolve()
      .then(make)
      .catch((error) => error)
  expectHidden(SECRET, {
    client: new CassioClient({ token: SECRET, tls: { cert: 'c', key: SECRET } }),
    bucket: openBucket('s3://bucket/prefix', nodePortsWithHttp(), { variables }),
    ofUrl: new CassioClient(url),
    ofVariables: CassioClient.fromEnv({}, { CASSIO_URL: url }),
    wrongUrl: await errorOf(() => new CassioClient(`${url}x`)),
    url: await errorOf(() => new CassioClient({ contactPoints: [url] })),
    node: await errorOf(() => startNode({ join: [url], secretsAlso: SECRET } as never)),
  })
})
