import { CassioClient } from '@cassiopeia/client'
import { type Network, sleep } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { withStage } from './renewal-support'

test('a token function needs 12 s: the client connects if connectTimeoutMs allows', () =>
  withStage(async (stage) => {
    const { timers } = stage.cluster.clientPorts('web')
    const issued = stage.issue()
    const token = () => sleep(timers, 12_000).then(() => issued)
    const client = await stage.connect({ token, connectTimeoutMs: 30_000 })
    await stage.cluster.run(client.set('k', 1))
  }, 1))

test('a load balancer now leads to another node: the token is renewed without a logout', () =>
  withStage(async (stage) => {
    const { cluster, ca } = stage
    const ports = cluster.clientPorts('web')
    let behind = 0
    // Only the load balancer's port can be reached.
    const dial: Network['dial'] = (at, handlers, tls) => {
      const target = parseAddress(cluster.contactPoints[behind]!)
      const to = at.port === 1 ? target : { ...at, port: 2 }
      return ports.network.dial(to, handlers, tls && { ...tls, name: to.host })
    }
    const client = new CassioClient({
      contactPoints: [`${parseAddress(cluster.contactPoints[0]!).host}:1`],
      ports: { ...ports, network: Object.assign(Object.create(ports.network), { dial }) },
      tls: { ca },
      token: () => stage.issue(9_000),
    })
    const losses: string[] = []
    client.on('nodeLost', ({ error }) => losses.push(error.message))
    await cluster.run(client.connect())
    behind = 1
    await cluster.advance(12_000)
    await cluster.run(client.set('k', 1))
    expect(losses).toEqual([])
    await cluster.run(client.disconnect())
  }, 2))
