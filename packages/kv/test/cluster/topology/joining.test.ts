import { Simulation } from '@cassiopeia/env'
import type { CassioError, Welcome } from '@cassiopeia/protocol'
import { parseNodeOptions } from '../../../src/base/common/options'
import type { PeerLink } from '../../../src/base/transport/peer-link'
import { Joining } from '../../../src/cluster/topology/joining'

it('joining: a name resolves to a node without a cluster, such as this one: dialled again', () => {
  const { ports } = new Simulation({ seed: 1 }).process('node', { host: 'node.invalid' })
  const options = { join: ['seeds.invalid:9000'], dataDirectory: '/data', ports }
  const joining = new Joining(parseNodeOptions(options), ports)
  const refused: CassioError[] = []
  const peer = { name: 'seeds.invalid:9000', refuse: (error: CassioError) => refused.push(error) }
  joining.onPeerOpen(peer as unknown as PeerLink, { epoch: 0 } as Welcome)
  expect(refused.map(({ message }) => message)).toEqual([
    'seeds.invalid:9000 has not joined a cluster itself yet',
  ])
  joining.onPeerOpen(peer as unknown as PeerLink, { epoch: 1 } as Welcome)
  expect(refused).toHaveLength(1)
  joining.close()
})
