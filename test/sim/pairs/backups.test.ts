/** Backups and restores beside self-repair and lanes. */
import { takeCut } from '@cassiopeia/backup'
import { deepTest } from '../../tiers'
import { Stage } from './stage'

const RF_2 = { replicationFactor: 2 }

async function expectRestored(stage: Stage): Promise<void> {
  await using fresh = await Stage.start({ cores: [1], node: { replicationFactor: 1 } }, stage)
  await fresh.site.restore()
  await fresh.run(stage.expectKeys(fresh.client))
}

/** Empties the voter's store, since a cut of one replica needs the voter. @returns its machine. */
async function acceptEmptyStore(stage: Stage): Promise<number> {
  const voter = stage.lanes.node(0).leadsVoters ? 0 : 1
  stage.accept(voter)
  await stage.run(stage.lose(voter, 0, 'MANIFEST'))
  await stage.lanes.cluster.advance(3_000)
  return voter
}

test('backups: one of two replicas is empty after accept-damage: the other one is read', async () => {
  await using stage = await Stage.start({ cores: [1, 1], node: RF_2 })
  await acceptEmptyStore(stage)
  await stage.site.backUp()
  await expectRestored(stage)
})

test('backups: only an incomplete replica answers: no cut is made', async () => {
  await using stage = await Stage.start({ cores: [1, 1], node: RF_2 })
  stage.lanes.kill(1 - (await acceptEmptyStore(stage)))
  await stage.lanes.cluster.advance(3_000)
  const cut = takeCut(stage.client, stage.lanes.cluster.clientPorts())
  await expect(stage.run(cut)).rejects.toThrow('incomplete after accept-damage')
})

deepTest('backups: cuts throughout a split and a rebuild: each has all keys', async () => {
  await using stage = await Stage.start({ cores: [2, 1, 1] })
  const { lanes } = stage
  await stage.run(async () => {
    await lanes.restart(1, 2)
    await lanes.connected()
    await stage.lose(0, 1, 'MANIFEST')
    await stage.change({ add: [lanes.contactPoints[1]!] })
  })
  for (let cuts = 0; cuts < 8 && lanes.node(0, 1).unreadiness() !== undefined; cuts += 1) {
    await stage.site.backUp()
    await expectRestored(stage)
    await lanes.cluster.advance(3_000)
  }
})

deepTest('restores: the target splits, and one of its lanes rebuilds', async () => {
  await using stage = await Stage.start({ cores: [2, 2], node: RF_2 })
  await stage.site.backUp()
  await using fresh = await Stage.start({ cores: [2, 1, 1] }, stage)
  const { lanes } = fresh
  await fresh.run(async () => {
    await lanes.restart(1, 2)
    await lanes.connected()
    await fresh.lose(0, 1, 'MANIFEST')
    await fresh.change({ add: [lanes.contactPoints[1]!] })
  })
  await fresh.site.restore()
  await fresh.run(fresh.until(() => !lanes.node(0, 1).unreadiness() && !lanes.map.before, 500))
  await fresh.run(stage.expectKeys(fresh.client))
})
