import { insideOf } from '../../../../test/inside'
import { withAccess } from '../cluster/access/support'

/**
 * Control calls that the SDK and the nodes of the previous release send, so a rename must not touch
 * this list. Add the new calls at each release.
 */
const RELEASED_CALLS = `
  access explain has-map hot-keys join lease-beat lease-release lease-take lease-write
  leases map members move-damage move-fences move-report page page-by-key publish refusals repair
  repair-apply repair-begin repair-commit repair-fetch repair-list
  repair-mark repair-prepare repair-promise repair-promises resp scan scan-by-key
  serial sql-apply-schema sql-changes sql-plan-schema sql-query sql-schema sql-state sql-subscribe
  sql-unsubscribe sql-write status subscribers sweep-keys token touch traffic transaction users
  vote watch whoami
`
  .trim()
  .split(/\s+/)

test('calls: a node serves every released name, to clients or to nodes', () =>
  withAccess(
    async (world, cluster) => {
      const node = cluster.node(0)
      const { nodeCalls } = insideOf(node)
      // A call that is known answers, or fails for its missing parameters.
      const isKnown = (answer: Promise<unknown>) =>
        answer.then(
          () => true,
          (error: Error) => !error.message.includes('there is no method'),
        )
      const params = { epoch: node.epoch }
      const unknown: string[] = []
      for (const method of [...RELEASED_CALLS, 'unheard-of']) {
        if (await isKnown(world.call(method, params))) continue
        const fromPeer = () => nodeCalls.answerPeer('peer', method, params, node.nowMs() + 8_000)
        if (!(await isKnown(cluster.run(fromPeer)))) unknown.push(method)
      }
      expect(unknown).toEqual(['unheard-of'])
    },
    { nodes: 1 },
  ))
