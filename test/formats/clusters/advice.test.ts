/** What a node with old data advises, if it cannot migrate. */
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { heed } from '../../advice/heed'
import { LIMIT_MS, ThawedCluster } from './thawed-cluster'

const HELD = { featureLevelMax: FEATURE_LEVEL_MIN }

test('migration: the node holds the feature level: it does not start, and says what to do', async () => {
  await using thawed = new ThawedCluster('0.7.0-level-8')
  const refusal = await thawed.start([0], HELD).catch((error) => error)
  expect(refusal.code).toBe('CASSIO_CONFIG')
  heed('Start all nodes without --feature-level-max.', refusal.advice)
  await thawed.start()
  expect(thawed.cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)

  heed('To keep a way back, first let … raise the feature level to ….', refusal.advice)
  await using raised = new ThawedCluster('0.7.0')
  await raised.start(raised.machines, HELD)
  await raised.cluster.advance(10_000)
  expect(raised.cluster.node(0).coordinator.shared.store.featureLevel).toBe(FEATURE_LEVEL_MIN)
})

test('migration: the other nodes are lost: the last one is recovered', async () => {
  await using thawed = new ThawedCluster('0.1.1')
  const { cluster } = thawed
  thawed.launch([0]).catch(() => {})
  await cluster.simulation.runUntil(() => cluster.isRunning(0), LIMIT_MS)
  heed('If most are lost for good, start one with --recover.', cluster.node(0).notFormed().advice)
  await thawed.start([0], { recover: true })
  expect(cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)
})
