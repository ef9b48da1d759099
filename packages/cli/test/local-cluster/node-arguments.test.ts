import { join } from 'node:path'
import { nodeArguments, nodeEnvironment } from '../../src/local-cluster/node-arguments'
import { isNodeMessage, isStay } from '../../src/local-cluster/node-messages'

const PLAN = {
  directory: 'data',
  ports: [9000, 9001],
  replicationFactor: 2,
  secretFile: undefined,
  nodeFlags: [],
}

describe('node arguments', () => {
  test('a plan: makes the command line of each node', () => {
    expect(nodeArguments(PLAN, 9001)).toEqual([
      ...['node', '--listen', '127.0.0.1:9001', '--advertise', '127.0.0.1:9001'],
      ...['--members', '127.0.0.1:9000,127.0.0.1:9001', '--rf', '2', '--found-immediately'],
      ...['--data', join('data', '9001'), '--log-file', join('data', '9001', 'node.log')],
    ])
  })

  test('a formed cluster: founders start as before, and other nodes join the members', () => {
    const members = ['127.0.0.1:9000', '127.0.0.1:9005']
    const known = new Map([
      [9000, { members, replicationFactor: 1 }],
      [9001, { members: [], replicationFactor: 3 }],
    ])
    const wayOf = (port: number, nodes = known) => {
      return nodeArguments({ ...PLAN, known: nodes }, port).slice(5, -4)
    }
    expect(wayOf(9000)).toEqual(['--members', members.join(), '--rf', '1'])
    expect(wayOf(9001)).toEqual(['--join', '127.0.0.1:9000'])
    expect(wayOf(9002)).toEqual(['--join', '127.0.0.1:9000,127.0.0.1:9001'])
    expect(wayOf(9001, new Map([[9001, known.get(9001)!]]))).toEqual(['--join', '127.0.0.1:9001'])
  })

  test('secret and flags: are passed on', () => {
    const plan = { ...PLAN, secretFile: '/s', nodeFlags: ['--sync', 'none'] }
    expect(nodeArguments(plan, 9000).slice(-4)).toEqual(['--secret-file', '/s', '--sync', 'none'])
  })

  test('environment: reaches the nodes, except for settings of a single node', () => {
    const environment = { PATH: '/bin', CASSIO_SYNC: 'none', CASSIO_ADVERTISE: 'a:1' }
    expect(nodeEnvironment(environment)).toEqual({
      PATH: '/bin',
      CASSIO_SYNC: 'none',
      CASSIO_CORES: '1',
    })
  })
})

describe('node messages', () => {
  test('messages of other programs: are not recognised', () => {
    for (const message of [null, undefined, 'formed', 5, {}, { type: 'other' }]) {
      expect(isNodeMessage(message)).toBe(false)
      expect(isStay(message)).toBe(false)
    }
    expect(isNodeMessage({ type: 'formed', clusterId: 'x', epoch: 1 })).toBe(true)
    expect(isStay({ type: 'stay' })).toBe(true)
  })
})
