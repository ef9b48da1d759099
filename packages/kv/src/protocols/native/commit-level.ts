import { partitionOfKey } from '@cassiopeia/placement'
import { ConsistencyLevel } from '@cassiopeia/protocol'
import { quorumOf } from '../../cluster/topology/cluster-view'
import type { NodeContext } from '../../services/keys/node-context'

interface Commit<Answer> {
  /** The key and the name of the consistency level, both unchecked. */
  readonly key: unknown
  readonly level: unknown
  readonly deadlineMs: number
  readonly mayHaveChanged: (answer: Answer) => boolean
}

/**
 * Runs an atomic change at a consistency level that may need more than a majority, such as ALL. The
 * change is refused if too few replicas are live, and is answered once enough of them have it. The
 * levels for datacenters follow the rules of `Home` instead.
 * @throws the errors of `run`; CassioError CASSIO_UNAVAILABLE, CASSIO_TIMEOUT.
 */
export async function commitAtLevel<Answer>(
  { keyService, coordinator: { shared } }: Pick<NodeContext, 'keyService' | 'coordinator'>,
  { key, level: name, deadlineMs, mayHaveChanged }: Commit<Answer>,
  run: () => Promise<Answer>,
): Promise<Answer> {
  const level = ConsistencyLevel[String(name) as ConsistencyLevel]
  const isCounted = level <= ConsistencyLevel.ALL && Buffer.isBuffer(key)
  if (!isCounted || keyService.strengthOf(key, level) !== 'more') return run()
  const view = shared.view!
  const row = view.rowOf(partitionOfKey(key, view.table.partitionBits))
  const [quorum, members] = [quorumOf(row, level), row.targets]
  if (!quorum.joint.isMet(view.liveAmong(members))) {
    throw shared.unavailable({ view, row, members, quorum, required: quorum.present.required })
  }
  const answer = await run()
  if (mayHaveChanged(answer)) await keyService.reach(key, level, deadlineMs)
  return answer
}
