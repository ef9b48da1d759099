import type { SimulatedCluster } from '@cassiopeia/server'
import { PeerCertificates } from '../../../src/cluster/members/peer-certificates'
import {
  DAY_MS,
  FILES,
  logOf,
  OWN_CA,
  problemsOf,
  roll,
  underLoad,
  writeCas,
  writeFiles,
} from '../../base/transport/tls-support'
import { connectClient } from '../../node/support'
import { SECRET, withAccess } from '../access/support'

const NEXT_CA = 'Our next CA'
const BOTH = [OWN_CA, NEXT_CA]
const ALL = [0, 1, 2]

function withMutualTls(body: (cluster: SimulatedCluster) => Promise<void>): Promise<void> {
  return withAccess(async (_, cluster) => {
    for (const index of ALL) await writeFiles(cluster, index)
    for (const index of ALL) await cluster.run(roll(cluster, index, FILES))
    for (const index of ALL)
      await cluster.run(roll(cluster, index, { ...FILES, tlsPeers: 'certificate' }))
    await body(cluster)
  })
}

const reload = (cluster: SimulatedCluster, index: number) =>
  cluster.run(cluster.node(index).reloadTls())

/** Whether each node sees all others. */
const connected = (cluster: SimulatedCluster) =>
  ALL.map((index) => cluster.node(index).sees(cluster.contactPoints))

async function renew(cluster: SimulatedCluster, index: number, cas: readonly string[]) {
  await writeFiles(cluster, index, { issuer: NEXT_CA })
  await writeCas(cluster, index, cas)
}

/** Lets all nodes read their files at the same moment, while a client works. */
async function reloadAllUnderLoad(cluster: SimulatedCluster): Promise<void> {
  const client = await connectClient(cluster, { secret: SECRET })
  await underLoad(cluster, client, async () => {
    const results = await Promise.all(ALL.map((index) => cluster.node(index).reloadTls()))
    expect(results).toEqual(ALL.map(() => ({ isChanged: true })))
    await cluster.simulation.sleep(6_000)
  })
  await cluster.run(client.disconnect())
}

test("peer certificates: a CA is replaced by the manual's steps: no request fails", () =>
  withMutualTls(async (cluster) => {
    for (const index of ALL) await writeCas(cluster, index, BOTH)
    await reloadAllUnderLoad(cluster)
    for (const index of ALL) await renew(cluster, index, BOTH)
    await reloadAllUnderLoad(cluster)
    for (const index of ALL) await writeCas(cluster, index, [NEXT_CA])
    await reloadAllUnderLoad(cluster)
    expect([connected(cluster), problemsOf(cluster)]).toEqual([[true, true, true], []])
    for (const index of ALL) expect(logOf(cluster, index)).not.toContain('no longer trusted')
  }))

test('peer certificates: a peer lacks the new CA: the certificate is taken when it has it', () =>
  withMutualTls(async (cluster) => {
    for (const index of ALL) await renew(cluster, index, BOTH)
    const failure = expect.stringContaining(`${cluster.contactPoints[2]} would refuse /tls/cert`)
    expect(await reload(cluster, 0)).toEqual({ isChanged: true, failure })
    await cluster.advance(130_000)
    expect([connected(cluster), problemsOf(cluster)]).toEqual([[true, true, true], []])
    for (const index of ALL) expect(logOf(cluster, index)).toContain(`"issuer":"${NEXT_CA}"`)
  }))

test('peer certificates: the earlier CA is removed too soon: the node keeps it', () =>
  withMutualTls(async (cluster) => {
    await writeCas(cluster, 0, [NEXT_CA])
    expect((await reload(cluster, 0)).failure).toContain('/tls/ca lacks the CA of this node')
    for (const index of [1, 2]) {
      await writeCas(cluster, index, BOTH)
      await reload(cluster, index)
    }
    await renew(cluster, 0, [NEXT_CA])
    const failure = expect.stringContaining(`lacks the CA of ${cluster.contactPoints[1]}, `)
    expect(await reload(cluster, 0)).toEqual({ isChanged: false, failure })
    await cluster.advance(3_000)
    expect(connected(cluster)).toEqual([true, true, true])
  }))

test('peer certificates: the CA of one node is withdrawn: its links end in both directions', () =>
  withMutualTls(async (cluster) => {
    for (const index of ALL) await writeCas(cluster, index, BOTH)
    for (const index of ALL) await reload(cluster, index)
    for (const index of [0, 1]) await renew(cluster, index, BOTH)
    for (const index of [0, 1]) await reload(cluster, index)
    await cluster.advance(5_000)
    for (const index of [0, 1]) {
      await writeCas(cluster, index, [NEXT_CA])
      expect(await reload(cluster, index)).toEqual({ isChanged: true })
    }
    await cluster.advance(100)
    const [first, second, third] = cluster.contactPoints as [string, string, string]
    const sees = (index: number, address: string) => cluster.node(index).sees([address])
    expect([sees(0, second), sees(0, third), sees(2, first)]).toEqual([true, false, false])
    expect(logOf(cluster, 2)).toContain(`of ${third} is signed by a CA that is no longer trusted`)
  }))

test('peer certificates: they expire: links of renewed nodes stay, and the others end', () =>
  withMutualTls(async (cluster) => {
    const validToMs = cluster.machine(0).ports.clock.wallMs() + 500 * DAY_MS
    for (const index of [0, 1]) {
      await writeFiles(cluster, index, { validToMs })
      await reload(cluster, index)
    }
    await cluster.advance(5_000)
    const losses = () => logOf(cluster).match(/peer lost.*/g)!
    const before = losses().length
    for (const index of ALL) cluster.skewClock(index, 101 * DAY_MS)
    await cluster.advance(2_000)
    const expiry = `the certificate of ${cluster.contactPoints[2]} has expired`
    expect(losses().slice(before)).toEqual([expect.stringContaining(expiry)])
    expect(cluster.node(2).sees(cluster.contactPoints.slice(0, 1))).toBe(false)

    await writeFiles(cluster, 2, { validToMs })
    await cluster.advance(70_000)
    expect(connected(cluster)).toEqual([true, true, true])
  }))

test('peer certificates: a peer calls with a new one during a handshake: one redial follows', () => {
  const channelWith = (fingerprint: string) => ({ certificate: { fingerprint } })
  const link = { connection: { channel: channelWith('earlier') } }
  const redial = jest.fn(() => Object.assign(link.connection, { channel: channelWith('other') }))
  const peer = { open: false, link, shownChain: 'own', redial }
  const tls = { trust: { problemOf: () => undefined }, context: { chainText: 'own' } }
  const membership = { peers: [peer], peerAt: () => peer }
  const certificates = new PeerCertificates({ tls, membership } as never)
  certificates.onCalled('peer', channelWith('renewed') as never)
  certificates.tick()
  peer.open = true
  for (let n = 0; n < 3; n += 1) certificates.tick()
  expect(redial).toHaveBeenCalledTimes(1)
})
