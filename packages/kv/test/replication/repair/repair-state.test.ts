import { KeyedRandom, Simulation } from '@cassiopeia/env'
import { STAMP_BYTES } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../test/seed'
import { RepairState } from '../../../src/replication/repair/repair-state'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'

const PARTITIONS = 40
const SEED = String(chooseSeed())

/** All that is kept, and what follows from it. */
function contentOf(state: RepairState) {
  const { cutoffs, verifiedMs } = state
  return Array.from({ length: PARTITIONS }, (_, partition) => [
    cutoffs.cutoffOf(partition),
    cutoffs.provenOf(partition),
    verifiedMs[partition],
    state.fillVersionOf(partition),
    (state as unknown as { flags: Uint8Array }).flags[partition],
  ])
}

test.each([1, 4])(
  'repair state: %d blocks change: a restart finds what was saved',
  async (blocks) => {
    const random = new KeyedRandom(SEED, 'repair state')
    const simulation = new Simulation({ seed: SEED })
    const { disk } = simulation.process('node').ports
    const size = PARTITIONS / blocks
    const open = async () => {
      const cutoffs = new RepairCutoffs(size, PARTITIONS)
      const state = await RepairState.open(disk, '/repair', cutoffs)
      state.cover(PARTITIONS)
      return state
    }
    // Proofs of further blocks may be left out while there are none.
    const proofsOf = (state: RepairState) =>
      Buffer.concat([state.proofs()], PARTITIONS * STAMP_BYTES)
    await simulation.run(async () => {
      let state = await open()
      for (let round = 0; round < 200; round += 1) {
        const partition = random.below(PARTITIONS)
        const ms = 1 + random.below(1_000)
        const changes = [
          () => state.verify(partition, ms, ms + 1),
          () => state.cutoffs.raise(partition, ms),
          () => state.markDirty(partition),
          () => state.markClean(partition),
          () => state.join(partition, ms),
          () => state.leave(partition),
          () => {
            state.leave(partition)
            state.join(partition, ms, round + 1)
          },
          () => partition >= size && ms < 300 && state.reset(Math.floor(partition / size)),
        ]
        changes[random.below(changes.length)]!()
        if (random.below(3) > 0) continue
        await state.save()
        const reopened = await open()
        expect([SEED, contentOf(reopened)]).toEqual([SEED, contentOf(state)])
        expect([SEED, proofsOf(reopened)]).toEqual([SEED, proofsOf(state)])
        if (random.below(4) === 0) state = reopened
      }
    })
  },
)

test('repair state: a cell is on its way into the store: a new proof allows no purge before it is there', async () => {
  const simulation = new Simulation({ seed: 1 })
  await simulation.run(async () => {
    const { disk } = simulation.process('node').ports
    const state = await RepairState.open(disk, '/repair', new RepairCutoffs(4))
    state.settled = () => simulation.sleep(5_000)
    const before = state.proofs()
    state.verify(1, 7, 1)
    const saved = state.save()
    await simulation.sleep(4_000)
    expect(state.proofs()).toEqual(before)
    await saved
    expect(state.proofs()).not.toEqual(before)
  })
})

test('repair state: keyspaces without proofs: the store gets no bytes for them', async () => {
  const simulation = new Simulation({ seed: SEED })
  const { disk } = simulation.process('node').ports
  await simulation.run(async () => {
    const state = await RepairState.open(disk, '/repair', new RepairCutoffs(10, PARTITIONS))
    state.cover(PARTITIONS)
    state.verify(12, 5, 6)
    await state.save()
    expect([state.hasProofs, state.proofs().length]).toEqual([true, 13 * STAMP_BYTES])
    state.reset(1)
    await state.save()
    expect([state.hasProofs, state.proofs().length]).toEqual([false, 0])
  })
})
