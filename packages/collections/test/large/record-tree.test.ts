import { KeyedRandom } from '@cassiopeia/env'
import { amount, chooseSeed } from '../../../../test/seed'
import type { Collection, Steps } from '../../src/large/collection'
import { EMPTY_ROOT, RecordTree, readWeight, writeWeight } from '../../src/large/record-tree'

const seed = chooseSeed()
const SHAPE = {
  keyBytes: 1,
  recordBytes: 13,
  isWeighted: true,
  rootRecordsMax: 2,
  nodeRecordsMax: 4,
}

function recordOf(key: number, count: number): Buffer {
  const record = Buffer.alloc(SHAPE.recordBytes, key)
  writeWeight(record, record.length, { count, bytes: 2 * count })
  return record
}

test(`record tree: random changes with tiny nodes: agrees with a sorted array: CASSIO_TEST_SEED=${seed}`, () => {
  const random = new KeyedRandom(seed, 'record tree')
  const nodes = new Map<string, Buffer>()
  const collection = {
    get: (name: Buffer) => nodes.get(name.toString('hex')),
    put: (name: Buffer, value: Buffer) => void nodes.set(name.toString('hex'), value),
    delete: (name: Buffer) => void nodes.delete(name.toString('hex')),
  } as Collection
  const finish = (steps: Steps<void>) => {
    let step = steps.next()
    while (!step.done)
      step = steps.next('names' in step.value && step.value.names.map(collection.get))
  }
  let [root, numbers] = [EMPTY_ROOT, 0]
  const space = { collection, prefix: Buffer.of(1), newNumber: () => numbers++ }
  const model = new Map<number, number>()
  for (let round = 0; round < amount(300); round += 1) {
    const stored = [...nodes.values(), root]
    const before = Buffer.concat(stored)
    let tree = new RecordTree(SHAPE, space, root)
    const [start, step, isRemoval] = [random.below(256), random.below(3), random.below(2) === 0]
    for (let i = random.below(40); i >= 0; i -= 1) {
      const [key, count] = [(start + (step - 1 || 7) * -i) & 255, 1 + random.below(5)]
      const old = isRemoval ? tree.remove(Buffer.of(key)) : tree.put(recordOf(key, count))
      expect(old && readWeight(old, old.length).count).toBe(model.get(key))
      if (isRemoval) model.delete(key)
      else model.set(key, count)
    }
    root = tree.save()
    expect(Buffer.concat(stored).equals(before)).toBe(true)
    tree = new RecordTree(SHAPE, space, root)
    const keys = [...model.keys()].sort((a, b) => a - b)
    const isReverse = random.below(2) === 0
    const isWanted = (key: number) => (isReverse ? key <= start : key >= start)
    const walked: number[] = []
    finish(tree.walk(Buffer.of(start), isReverse, (records, at) => walked.push(records[at]!) > 0))
    expect(walked.filter(isWanted)).toEqual((isReverse ? keys.toReversed() : keys).filter(isWanted))
    if (keys.length === 0) continue
    const index = random.below(keys.length)
    const [key, count] = [
      keys[index]!,
      keys.slice(0, index).reduce((sum, each) => sum + model.get(each)!, 0),
    ]
    const expected = { record: recordOf(key, model.get(key)!), count, bytes: 2 * count }
    expect(tree.locateKey(Buffer.of(key))).toEqual(expected)
    expect(tree.locateRank(count + random.below(model.get(key)!))).toEqual(expected)
  }
  const tree = new RecordTree(SHAPE, space, root)
  for (const key of model.keys()) tree.remove(Buffer.of(key))
  expect([tree.save(), nodes.size]).toEqual([EMPTY_ROOT, 0])
})
