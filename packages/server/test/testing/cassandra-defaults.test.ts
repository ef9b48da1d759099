import type { Network } from '@cassiopeia/env'
import { cassandraAddresses } from '../../../kv/src/base/common/cassandra-addresses'
import { type NodeOptions, parseNodeOptions } from '../../../kv/src/base/common/options'

test('the option cassandra: changes only defaults', () => {
  const parse = (options: Partial<NodeOptions>) =>
    parseNodeOptions({ dataDirectory: 'data', cassandra: true, ...options })
  expect(parse({})).toMatchObject({ members: ['127.0.0.1:9042'], datacenter: 'datacenter1' })
  const given = { listen: '127.0.0.1:7', datacenter: 'east' }
  expect(parse(given)).toMatchObject({ ...given, found: true })
  expect(parse({ join: ['127.0.0.1:7'] })).toMatchObject({ members: [], found: false })
})

test('the option cassandra: missing loopback addresses: give later ports and one warning', async () => {
  const network = {
    listen: async ({ host }: { host: string }) =>
      host < '127.0.0.3' ? { close: async () => {} } : Promise.reject(new Error('EADDRNOTAVAIL')),
  } as unknown as Network
  const warn = jest.fn()
  const addresses = await cassandraAddresses(3, ['127.0.0.1:9042'], network, warn)
  expect(addresses).toEqual(['127.0.0.2:9042', '127.0.0.1:9044', '127.0.0.1:9045'])
  expect(warn.mock.calls).toEqual([[expect.stringContaining('lacks the address 127.0.0.3')]])
})
