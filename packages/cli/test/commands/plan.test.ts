import { resolve } from 'node:path'
import { shellWord } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { type PlanFlags, planCluster } from '../../src/commands/cluster/plan'
import type { Founding } from '../../src/local-cluster/founding'
import { nodeArguments } from '../../src/local-cluster/node-arguments'
import { addressOf } from '../../src/local-cluster/ports'
import type { ClusterState } from '../../src/local-cluster/state-file'

const EARLIER: ClusterState = {
  version: 1,
  replicationFactor: 2,
  secretFile: '/secret',
  nodes: [9100, 9101, 9102, 9103].map((port) => ({ port, process: null })),
}

function refusal(action: () => unknown): CassioError {
  try {
    action()
  } catch (error) {
    return error as CassioError
  }
  throw new Error('nothing was refused')
}

describe('cluster plan', () => {
  test('--home: the nodes of a new cluster get it, and it needs --datacenters', () => {
    const flags = { data: 'data', datacenters: 'east=1,west=1' }
    const argumentsOf = (given: PlanFlags) => nodeArguments(planCluster(given, undefined), 9000)
    expect(argumentsOf(flags)).not.toContain('--home')
    expect(argumentsOf({ ...flags, home: 'west' }).join(' ')).toContain('--home west')
    expect(() => argumentsOf({ data: 'data', home: 'west' })).toThrow('--home needs --datacenters')
  })

  test('no flags, nothing earlier: three nodes from 9000, RF 3', () => {
    expect(planCluster({ data: 'data' }, undefined)).toEqual({
      directory: 'data',
      ports: [9000, 9001, 9002],
      replicationFactor: 3,
      secretFile: undefined,
      nodeFlags: [],
    })
  })

  test('fewer than three nodes: one replica on each', () => {
    expect(planCluster({ data: 'd', nodes: '1' }, undefined).replicationFactor).toBe(1)
    expect(planCluster({ data: 'd', nodes: '5' }, undefined).replicationFactor).toBe(3)
  })

  test('no flags: the settings of the previous start', () => {
    expect(planCluster({ data: 'd' }, EARLIER)).toMatchObject({
      ports: [9100, 9101, 9102, 9103],
      replicationFactor: 2,
      secretFile: resolve('/secret'),
    })
  })

  test('flags: override the previous settings', () => {
    const plan = planCluster({ data: 'd', nodes: '2', basePort: '9500', rf: '1' }, EARLIER)
    expect(plan).toMatchObject({ ports: [9500, 9501], replicationFactor: 1 })
    expect(planCluster({ data: 'd', nodes: '4' }, EARLIER).ports).toEqual([9100, 9101, 9102, 9103])
    expect(planCluster({ data: 'd', nodes: '4' }, EARLIER).replicationFactor).toBe(2)
  })

  test('flags for all nodes: are passed on', () => {
    const flags = { data: 'd', sync: 'none', memoryBytesMax: '64MiB', logLevel: 'debug' }
    expect(planCluster({ ...flags, secretFile: 's' }, undefined)).toMatchObject({
      secretFile: resolve('s'),
      nodeFlags: ['--sync', 'none', '--memory-bytes-max', '64MiB', '--log-level', 'debug'],
    })
  })

  describe('a directory with data', () => {
    const founding = (ports: number[], hasFormed = true): Founding => ({
      ports,
      replicationFactor: 2,
      hasFormed,
      lostPorts: [],
      known: new Map(ports.map((port) => [port, { members: [], replicationFactor: 2 }])),
    })
    const ONE = [founding([9100, 9101, 9102])]
    const TWO = [...ONE, founding([9500, 9501])]
    const plan = (flags: object, earlier: ClusterState | undefined, found: Founding[]) =>
      planCluster({ data: 'my data', ...flags }, earlier, found)

    test('no state file: ports and replicas come from the data', () => {
      const expected = { ports: [9100, 9101, 9102], replicationFactor: 2 }
      expect(plan({}, undefined, ONE)).toMatchObject(expected)
      expect(plan({ nodes: '3' }, undefined, ONE)).toMatchObject(expected)
      expect(plan({ nodes: '3', basePort: '9100', rf: '2' }, undefined, TWO)).toMatchObject(
        expected,
      )
    })

    test.each([{ basePort: '9000' }, { nodes: '4' }, { nodes: '2', basePort: '9101' }])(
      '%j: another cluster: refused, naming the ports and what to type',
      (flags) => {
        const error = refusal(() => plan(flags, undefined, ONE))
        expect(error.code).toBe('CASSIO_FOUNDING_MISMATCH')
        expect(error.message).toContain('3 nodes on ports 9100 to 9102')
        expect(error.advice).toContain(
          `start --data ${shellWord('my data')} --nodes 3 --base-port 9100`,
        )
      },
    )

    test('its state file names other ports: refused, listing the clusters found', () => {
      const nodes = [{ port: 9300, process: null }]
      const { advice } = refusal(() => plan({}, { ...EARLIER, nodes }, TWO))
      expect(advice).toMatch(/--base-port 9100 or .* --base-port 9500/)
    })

    test('members have changed since the state file was written: the current members count', () => {
      const grown = founding([9100, 9102, 9103, 9104])
      expect(plan({}, EARLIER, [grown]).ports).toEqual(grown.ports)
      const { advice } = refusal(() => plan({ nodes: '2' }, EARLIER, [grown]))
      expect(advice).toContain(
        `start them with: cassio cluster start --data ${shellWord('my data')};`,
      )
    })

    test('another replication factor: refused', () => {
      expect(() => plan({ rf: '3' }, undefined, ONE)).toThrow('has --rf 2')
    })

    test('nodes that never formed a cluster: do not constrain the plan', () => {
      const { ports } = plan({ basePort: '9000' }, undefined, [founding([9100], false)])
      expect(ports).toEqual([9000, 9001, 9002])
    })
  })

  test.each<[object, RegExp]>([
    [{ nodes: '0' }, /--nodes must be a whole number from 1 to 64/],
    [{ nodes: 'x' }, /--nodes must be a whole number/],
    [{ basePort: '70000' }, /--base-port must be a whole number/],
    [{ nodes: '2', rf: '3' }, /--rf 3 needs at least as many nodes, but --nodes is 2/],
    [{ basePort: '65535' }, /not all between/],
  ])('%j: is refused with the reason', (flags, message) => {
    expect(() => planCluster({ data: 'd', ...flags }, undefined)).toThrow(message)
  })
})

describe('cluster plan with --cassandra', () => {
  const flags = { data: 'data', cassandra: true }
  const formedOn = (ports: readonly number[], datacenter = 'datacenter1'): Founding[] => [
    { ports, datacenter, replicationFactor: 3, hasFormed: true, lostPorts: [], known: new Map() },
  ]

  test('a new cluster: has an address for each node, or else a port', () => {
    const { ports } = planCluster(flags, EARLIER)
    expect(ports.map(addressOf)).toEqual(['127.0.0.1:9042', '127.0.0.2:9042', '127.0.0.3:9042'])
    expect(planCluster(flags, undefined, [], false).ports).toEqual([9042, 9043, 9044])
    expect(planCluster({ ...flags, cassandra: 'false' }, undefined).ports[0]).toBe(9000)
    expect(() => planCluster({ ...flags, cassandra: '5' }, undefined)).toThrow('true or false')
  })

  test.each([true, false])('a restart: keeps the addresses (own hosts: %s)', (hasHosts) => {
    const { ports } = planCluster(flags, undefined, [], hasHosts)
    const nodes = ports.map((port) => ({ port, process: null }))
    const plans = [
      planCluster({ data: 'data' }, { ...EARLIER, cassandra: true, nodes }, formedOn(ports)),
      planCluster({ ...flags, nodes: '3' }, undefined, formedOn(ports)),
    ]
    for (const plan of plans) expect(plan).toMatchObject({ ports, cassandra: true })
  })

  test('a cluster that was created without the flag: is refused', () => {
    for (const formed of [formedOn([9000, 9001, 9002]), formedOn([9042, 9043, 9044], 'dc1')]) {
      expect(() => planCluster(flags, undefined, formed)).toThrow('created without --cassandra')
    }
  })
})
