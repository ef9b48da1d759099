import { KeyedRandom } from '@cassiopeia/env'
import { parseStamp } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { WeakTimes } from '../../../src/replication/paxos/acceptor/weak-times'

testSeeds('weak times: any order of writes and reports: no time is too low', 50, async (seed) => {
  const random = new KeyedRandom(seed, 'weak-times')
  // With up to 16 keys, neither bucket overflows.
  const hashes = Array.from({ length: 1 + random.below(48) }, (_, i) => i + (i % 2) * 2 ** 51)
  const times = new WeakTimes(2)
  const unreported = new Map<number, number[]>(hashes.map((hash) => [hash, []]))
  for (let step = 0; step < 300; step += 1) {
    const [hash, ms] = [hashes[random.below(hashes.length)]!, 1 + step + random.below(50)]
    const before = unreported.get(hash)!
    const isWrite = random.below(2) === 0
    if (isWrite) times.add(hash, parseStamp(ms), 0)
    else times.onChosen(hash, parseStamp(ms), 0)
    unreported.set(hash, isWrite ? [...before, ms] : before.filter((each) => each > ms))
    const excess = hashes.map(
      (each) => times.newestMs(each) - Math.max(0, ...unreported.get(each)!),
    )
    expect(Math.min(...excess)).toBeGreaterThanOrEqual(0)
    if (hashes.length <= 16) expect(Math.max(...excess)).toBe(0)
  }
})
