import { CassioError, type NodeLoad } from '@cassiopeia/protocol'
import { MembersService } from '../../../packages/kv/src/cluster/members/members-service'
import { Joining } from '../../../packages/kv/src/cluster/topology/joining'
import { DiskGuard } from '../../../packages/kv/src/replication/streaming/disk-guard'
import type { WorkloadBug } from '../small-workload'
import { around } from './planted-bug'

export const DISK_BUGS: readonly WorkloadBug[] = [
  {
    name: 'the size of the data before compression refuses a replacement',
    workload: 'small disks',
    plant: around(MembersService, 'members', (self, members, params, deadlineMs) => {
      for (const { old, by } of params.wish?.replace ?? []) {
        const [from, to] = [old, by].map((id): NodeLoad | undefined => self.parts.loads.of(id))
        if ((from?.cellBytes ?? 0) > (to?.freeBytes ?? Infinity))
          throw new CassioError('CASSIO_REFUSED', 'the disk seems too small')
      }
      return members(params, deadlineMs)
    }),
  },
  {
    name: 'a node copies partitions without a look at its disk',
    workload: 'small disks',
    plant: around(DiskGuard, 'admit', () => {}),
  },
  {
    name: 'a removed node takes every later departure for a loss',
    workload: 'small disks',
    plant: around(Joining, 'find', async (_, find) => {
      const { map, host } = await find()
      return { map: { ...map, lossMark: -1 }, host }
    }),
  },
]
