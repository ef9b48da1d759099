/** Real processes start on the files of a frozen cluster, at other addresses and on a later day. */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { nodePorts, secretAuthorities } from '@cassiopeia/env'
import { FEATURE_LEVEL_MAX, parseAddress } from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { Cluster } from '../../integration/processes'
import { Cleanup, NODE_DEADLINE_FLAGS } from '../../integration/world'
import { httpCall } from '../../sim/files/http-call'
import { byTier } from '../../tiers'
import { thaw } from '../frozen'
import { expectContents, type Reader } from './contents'
import { COMMITS, readCluster, SECRET } from './frozen-clusters'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

async function readerOf(cluster: Cluster): Promise<Reader> {
  const tls = { ca: String(await secretAuthorities([SECRET])) }
  const redis = new Redis({ ...parseAddress(cluster.addresses[0]!), password: SECRET })
  cleanup.add(() => redis.disconnect())
  return {
    client: await cluster.client({ consistency: 'ALL' }),
    async logIn(login) {
      const client = cluster.newClient({ secret: undefined, tls, ...login })
      await client.connect()
      return client
    },
    redis: ([name, ...args]) => redis.call(`${name}`, ...args),
    http: (call) => httpCall(nodePorts(), cluster.addresses[0]!, call),
    sleep: (ms) => pause(ms),
  }
}

test.each(byTier(['0.2.0'], [...Object.keys(COMMITS), '0.6.0-lanes']))(
  'frozen clusters: %s: real processes have everything',
  async (name) => {
    const { nodes, cores, records } = readCluster(name)
    const secret = { text: SECRET, file: join(await cleanup.directory(), 'secret') }
    await writeFile(secret.file, SECRET, { mode: 0o600 })
    const plan = { cores, partitionBits: 10, flags: NODE_DEADLINE_FLAGS }
    const cluster = await Cluster.plan(cleanup, plan, secret)
    for (const [index, { directory }] of cluster.nodes.entries()) {
      for (const [path, bytes] of thaw(nodes[index]!.files)) {
        await mkdir(dirname(join(directory, path)), { recursive: true })
        await writeFile(join(directory, path), bytes)
      }
    }

    const startedMs = performance.now()
    for (const node of cluster.nodes) node.start()
    await Promise.all(cluster.nodes.map((node) => node.untilSaid('formed')))
    const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1)
    process.stderr.write(`${name}: real processes serve after ${seconds} s\n`)
    await cluster.untilWhole()
    const reader = await readerOf(cluster)
    await expectContents(reader, records, 'directory')
    expect(await reader.client.status()).toMatchObject({ featureLevel: FEATURE_LEVEL_MAX })
  },
)
