import { KeyedRandom } from '@cassiopeia/env'
import { cellKey, keyBeginsWith } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { NEVER_PROVEN } from '../../../src/delete-log/tombstone-proof'
import { Visit } from '../../../src/store'
import { makeStoreOld } from '../../old-formats'
import {
  copyCell,
  describeCells,
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  simulate,
} from '../../support'
import { randomRules, randomText } from '../../table/filters/outline-support'
import { readPage, UNLIMITED } from '../range/range-support'

const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition)

describe('outlines', () => {
  testSeeds(
    'outlines: both formats, and rules that change: scans as the model',
    3,
    async (seed) => {
      const { sim, node } = simulate(seed)
      const random = new KeyedRandom(seed, 'outlines')
      const model = new Model()
      await sim.run(async () => {
        for (let round = 0; round < 4; round += 1) {
          if (round === 1) await makeStoreOld(node.ports.disk)
          const client = await openClient(node.ports, {
            memoryBytesMax: 1024 * 1024,
            blockBytes: 512,
            tableBytes: 48 * 1024,
            proof: NEVER_PROVEN,
            readInPlace: random.chance(0.5),
            featureLevel: 2,
            beginnings: round === 1 ? undefined : randomRules(random),
          })
          const cells = Array.from({ length: 400 }, (_, i) =>
            makeCell({
              key: randomText(random, 9),
              ms: 1 + 400 * round + i,
              value: random.bytes(80),
              tombstone: random.chance(0.15),
            }),
          )
          for (const cell of cells) model.write(cell)
          await Promise.all(cells.map((cell) => client.write(cell)))
          await client.store.flush()
          if (round === 2) {
            const dropped = [random.below(PARTITIONS)]
            await client.store.drop(dropped)
            model.drop(dropped)
          }
          const sorted = ALL.map((partition) => model.scan(partition))
          const scan = async () => {
            const prefix = randomText(random, 5)
            const lower = Buffer.from(prefix)
            const upper = Buffer.from(lower)
            upper[upper.length - 1]! += 1
            const partitions = ALL.filter(() => random.chance(0.8))
            const seen: Buffer[] = []
            await client.store.scanRange({ partitions, lower, upper }, (cell, at) => {
              seen.push(copyCell(cell, at))
              return Visit.next
            })
            const expected = partitions
              .flatMap((partition) => sorted[partition]!)
              .filter((cell) => cellKey(cell, 0).toString().startsWith(prefix))
            expect([prefix, describeCells(seen)]).toEqual([prefix, describeCells(expected)])
            // Short ranges ask the outlines too.
            const partition = random.below(PARTITIONS)
            const range = { partition, lower, upper, withTombstones: true, ...UNLIMITED }
            const { cells: found } = await readPage(client.store, range)
            const inRange = sorted[partition]!.filter((cell) => keyBeginsWith(cell, 0, lower))
            expect([prefix, describeCells(found)]).toEqual([prefix, describeCells(inRange)])
          }
          await Promise.all(Array.from({ length: 20 }, scan))
          await client.store.close()
        }
      })
    },
  )
})
