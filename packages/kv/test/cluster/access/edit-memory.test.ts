import { KeyedRandom } from '@cassiopeia/env'
import { type ClusterMap, type EditId, NO_USERS } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { EDITS_REMEMBERED, EditMemory, StaleEdit } from '../../../src/cluster/access/edit-memory'
import { EDITS_KEPT, hasEdit, inverted, withEdit } from '../../../src/cluster/access/edit-once'

function idOf(n: number): EditId {
  const editId = Buffer.alloc(8)
  editId.writeUInt32BE(n)
  return { editId }
}

/** Makes `count` edits, and shows the memory only each hundredth map and the last one. */
function afterEdits(count: number, recorded = idOf) {
  const memory = new EditMemory()
  let map = { access: NO_USERS } as ClusterMap
  for (let n = 1; n <= count; n += 1) {
    map = { ...map, epoch: n, access: withEdit(map.access, recorded(n)) }
    if (n % 100 === 0 || n === count) memory.note(map)
  }
  return { memory, map }
}

test('edit memory: more edits than it keeps: it forgets the oldest', () => {
  const { memory, map } = afterEdits(EDITS_REMEMBERED + 1)
  const isKnown = (n: number) => hasEdit(memory.recall(map, idOf(n)).access, idOf(n))
  expect([1, 2, EDITS_REMEMBERED + 1, 0].map(isKnown)).toEqual([false, true, true, false])
})

test('edit memory: a refusal is recalled: the next map lists no more ids than usual', () => {
  const { memory, map } = afterEdits(2 * EDITS_KEPT, (n) => inverted(idOf(n)))
  const { access } = memory.recall(map, idOf(1))
  expect([hasEdit(access, idOf(1)), hasEdit(access, inverted(idOf(1)))]).toEqual([false, true])
  expect(withEdit(access, inverted(idOf(1))).edits).toHaveLength(EDITS_KEPT)
})

test('edit memory: an attempt is new, still listed, or has no id: the map is the same', () => {
  const { memory, map } = afterEdits(2 * EDITS_KEPT)
  for (const id of [idOf(0), idOf(2 * EDITS_KEPT), {}]) expect(memory.recall(map, id)).toBe(map)
})

testSeeds('edit memory: a node misses maps: no recorded edit counts as new', 3, async (seed) => {
  const random = new KeyedRandom(seed, 'edits')
  const memory = new EditMemory()
  const recorded: number[] = []
  let map = { epoch: 1, access: NO_USERS } as ClusterMap
  const isNew = (n: number, sinceEpoch: number) => {
    try {
      return !hasEdit(memory.recall(map, { ...idOf(n), sinceEpoch }).access, idOf(n))
    } catch (error) {
      expect(error).toBeInstanceOf(StaleEdit)
      return false
    }
  }
  for (let round = 0; round < 8; round += 1) {
    const editsEvery = 1 + random.below(2)
    for (let left = EDITS_KEPT - 3 + random.below(7); left > 0; left -= 1) {
      map = { ...map, epoch: map.epoch + 1 }
      if (map.epoch % editsEvery !== 0) continue
      map = { ...map, access: withEdit(map.access, idOf(map.epoch)) }
      recorded.push(map.epoch)
    }
    expect(recorded.slice(-EDITS_KEPT - 8).filter((n) => isNew(n, n - 1))).toEqual([])
    expect(isNew(0, Math.max(0, map.epoch - EDITS_KEPT))).toBe(true)
  }
})

test('edit memory: it has forgotten its oldest ids: only an edit of their time is refused', () => {
  const { memory, map } = afterEdits(EDITS_REMEMBERED + 1)
  expect(() => memory.recall(map, { ...idOf(1), sinceEpoch: 0 })).toThrow(StaleEdit)
  expect(memory.recall(map, { ...idOf(0), sinceEpoch: 100 })).toBe(map)
})
