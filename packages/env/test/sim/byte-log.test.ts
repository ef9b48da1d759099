import { testSeeds } from '../../../../test/seed'
import { KeyedRandom } from '../../src'
import { ByteLog } from '../../src/sim/byte-log'

testSeeds('byte log: random changes: it has the bytes of a plain buffer', 20, async (seed) => {
  const random = new KeyedRandom(seed, 'byte-log')
  const log = new ByteLog()
  let model = Buffer.alloc(0)
  for (let step = 0; step < 200; step += 1) {
    const at = random.below(model.length + 1)
    const action = ['write', 'resize', 'view'][random.below(3)]
    if (action === 'write') {
      const bytes = random.bytes(random.below(100))
      log.write(at, bytes)
      model = Buffer.concat([model.subarray(0, at), bytes, model.subarray(at + bytes.length)])
    } else if (action === 'resize') {
      const length = random.below(2 * model.length + 1_000) % 20_000
      log.resize(length)
      model = Buffer.concat([model], length)
    } else {
      const to = Math.min(model.length, at + 10)
      log.view(at, to).fill(step)
      model.fill(step, at, to)
    }
    const from = random.below(model.length + 10)
    const target = Buffer.alloc(random.below(model.length + 10), 0xff)
    const expected = Buffer.from(target)
    const count = model.subarray(from).copy(expected)
    expect([log.length, log.read(target, from), target]).toEqual([model.length, count, expected])
  }
  expect(log.view()).toEqual(model)
})

test('byte log: extended by more zeros than fit into memory: they can be read', () => {
  const log = new ByteLog()
  log.resize(2 ** 40)
  log.write(0, Buffer.from([7]))
  const target = Buffer.alloc(2, 0xff)
  expect([log.read(target, 2 ** 39), ...target]).toEqual([2, 0, 0])
})
