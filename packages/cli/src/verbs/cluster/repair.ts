import { renderRepair, renderRepairProgress } from '../../output/repair'
import { toJson } from '../../output/value'
import type { Verb } from '../verb'

/** The highest partition number in any cluster. The client checks this cluster's own limit. */
const PARTITION_MAX = 2 ** 32 - 1

export const repair: Verb = {
  name: 'repair',
  summary: 'compare the replicas now, and copy what differs',
  operands: [],
  options: [
    { name: 'partition', value: 'N', many: true, summary: 'only these partitions' },
    {
      name: 'key',
      value: 'KEY',
      many: true,
      isData: true,
      summary: 'only the partitions of these keys',
    },
    { name: 'full', summary: 'also read the data on which the replicas have agreed before' },
  ],
  examples: ['repair', 'repair --partition 7 8 9', 'repair --key ryan "user 7"', 'repair --full'],
  notes:
    'The first live replica of each partition compares all of them, and copies the newest versions to ' +
    'replicas that lack them. Nodes also do this automatically, by default every ' +
    'ten minutes, and reads repair the keys that ' +
    'they read. Use this verb only if you cannot wait: before a node is stopped for long, ' +
    'after one was down for longer than hinted handoff covers, or to purge deleted keys soon. ' +
    'It reads only what was written since the last comparison. --full reads everything, as nodes do ' +
    'once a week, and brings back data that a replica has lost unnoticed. ' +
    'Writes of the last seconds are left out. Ctrl-C stops the repair on all nodes. --timeout-ms limits ' +
    'each request to a node, not the whole repair. Exits with 1 if a partition could not ' +
    'be verified, for example because a replica is down.',
  takesConsistency: false,
  async run({ connect, input, request, style, print, showProgress }) {
    const named = input.wholeNumbers('partition', 0, PARTITION_MAX)
    const keys = input.values('key')
    const client = await connect()
    const partitions = [...named, ...keys.map((key) => client.where(key).partition)]
    const summary = await client.repair({
      ...request,
      ...(partitions.length === 0 ? {} : { partitions }),
      ...(input.flag('full') && { full: true }),
      onProgress: (report) => showProgress(renderRepairProgress(report)),
    })
    await print(renderRepair(summary, style), toJson(summary))
    return summary.verified === summary.total ? 'found' : 'missing'
  },
}
