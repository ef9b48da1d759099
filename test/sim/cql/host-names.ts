import { type CqlEvent, loadClient } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { picker, type Workload } from '../small-workload'
import { onTables } from './world'

const STEPS = 7
/** The members that come and go. The driver is connected to node 0. */
const PODS = [1, 2]
/** A driver must know of a change this long after the name server does. */
const NOTICE_MS = 6_000

/**
 * Members stop, and return with their own IP address, a new one, or that of a stopped member. The
 * name server learns of it late, and may be slow. A driver follows the events. Once the name server
 * is right, the driver and `system.peers` must be right too. An address is the last byte of an IP.
 */
export const playHostNames: Workload = (seed) => {
  const pick = picker(seed, 'host names')
  return onTables({ seed }, async (world) => {
    const { cluster } = world
    const { network, timers } = cluster.machine(0).ports
    const addresses = [1, 2, 3]
    const records: (number | undefined)[] = [...addresses]
    const stopped = new Set<number>()
    const lookUpMs = pick([0, 0, 1_500])
    network.resolve = async (host) => {
      await sleep(timers, lookUpMs)
      const record = records[Number.parseInt(host, 10) - 1]
      return record === undefined ? [] : [`192.0.2.${record}`]
    }
    const running = () => addresses.filter((_, node) => !stopped.has(node))
    const story: string[] = []
    const used = new Set(running())
    /** The running members that the driver has had time to find. It must not give them up. */
    let settled: number[] = []
    let broken: string | undefined
    const onEvent = (event: CqlEvent) => {
      if (!('ip' in event)) return
      const address = event.ip[3]!
      story.push(`${event.change} ${address}`)
      if (event.change === 'UP') used.add(address)
      if (event.change !== 'DOWN' && event.change !== 'REMOVED_NODE') return
      used.delete(address)
      if (settled.includes(address)) broken ??= 'running-node-dropped'
    }
    const driver = await world.connect(0, { onEvent })
    await cluster.run(driver.register(['STATUS_CHANGE', 'TOPOLOGY_CHANGE']))
    const checkPeers = async (expected: readonly number[]) => {
      const result = await cluster.run(driver.query('SELECT peer FROM system.peers_v2'))
      const peers = loadClient()
        .objectsOf(result)
        .map(({ peer }) => Number(`${peer}`.split('.')[3]))
      peers.push(addresses[0]!)
      if (new Set(peers).size < peers.length) broken ??= `address-twice: ${peers}`
      if (expected.some((each) => !peers.includes(each))) broken ??= `peer-missing: ${peers}`
    }
    await cluster.advance(NOTICE_MS)
    for (let step = 0; step < STEPS && broken === undefined; step += 1) {
      const pod = pick(PODS)
      if (stopped.delete(pod)) {
        const others = PODS.filter((each) => each !== pod && !stopped.has(each))
        const taken = others.map((each) => addresses[each])
        const free = [addresses[1]!, addresses[2]!, 10 + step].filter((at) => !taken.includes(at))
        addresses[pod] = pick(free)
        story.push(`node ${pod} starts at ${addresses[pod]}`)
        await cluster.run(cluster.restart(pod))
        await cluster.advance(pick([0, 4_000, 10_000]))
        await checkPeers(settled)
        records[pod] = addresses[pod]
      } else {
        settled = settled.filter((each) => each !== addresses[pod])
        story.push(`node ${pod} stops`)
        stopped.add(pod)
        cluster.kill(pod)
        records[pod] = pick([records[pod], undefined])
      }
      await cluster.advance(NOTICE_MS)
      settled = running()
      if (`${[...used].sort()}` !== `${settled.toSorted()}`)
        broken ??= `driver-misled: ${[...used]}`
      await checkPeers(settled)
    }
    return broken && `${broken}: ${story.join(', ')}`
  })
}
