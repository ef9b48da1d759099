import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { undefinedIfUnreadable } from '../../src/repository/errors'
import { DAY_MS, World } from '../runner/world'

const CACHE = [{ name: 'cache', id: 257, replicationFactor: 1 }]
const KINDS = ['manifest', 'cells-', 'uploads-', 'uploads/']
const FAULTS = ['vanishes', 'is cut off', 'is changed', 'is archived', 'cannot be deleted'] as const

function damage({ s3 }: World, name: string, fault: (typeof FAULTS)[number]): void {
  if (fault === 'vanishes') s3.objects.delete(name)
  else if (fault === 'is cut off') s3.objects.set(name, s3.objects.get(name)!.subarray(1))
  else if (fault === 'cannot be deleted') {
    s3.onRequest = ({ key }) => {
      s3.faults.refusesDeletes = key === name
    }
  } else {
    // An archived object is changed too, because the checks read without the server.
    s3.objects.get(name)![9]! ^= 1
    if (fault === 'is archived') s3.archived.add(name)
  }
}

/** Whether a point has the keyspace, and can be restored. */
async function hasCopyOfCache(world: World): Promise<boolean> {
  for (const point of await world.repository.points(world.cluster.id)) {
    const hasCache = async () => {
      await world.expectRestores(point)
      return (await world.open(point)).keyspaces !== undefined
    }
    if (await world.run(() => hasCache().catch(undefinedIfUnreadable))) return true
  }
  return false
}

for (const fault of FAULTS) {
  testSeeds(
    `repository: one object ${fault}: later backups restore, and a keyspace keeps its last copy`,
    byTier(1, 10),
    async (seed) => {
      for (const kind of KINDS) {
        const world = new World(seed)
        const { cluster, simulation } = world
        const random = simulation.random(`${fault} ${kind}`)
        const { runner } = world.start({ keepMs: DAY_MS * random.below(2) + 1, packBytes: 4_000 })
        const [damageAt, downAt] = [3 + random.below(2), 4 + random.below(3)]
        // A listing does not show these faults, and an increment does not read its chain.
        const isHidden = fault === 'is changed' || fault === 'is archived'
        let bad: string | undefined
        cluster.keyspaces = CACHE
        for (let step = 0; step < 13; step++) {
          if (step === downAt) Object.assign(cluster, { keyspaces: [], lacking: CACHE })
          const before = world.names(/^/)
          const hadCopy = await hasCopyOfCache(world)
          world.change(3)
          if (step <= damageAt + 1) world.putFile(500)
          const { point } = await world.run(() => runner.backUp())
          if (!isHidden || bad === undefined || point.number === 0) {
            await world.run(() => world.expectRestores(point))
          }
          const hasCopy = await hasCopyOfCache(world)
          expect({ bad, step, hasCopy }).toEqual({ bad, step, hasCopy: hadCopy || hasCopy })
          if (step === damageAt) {
            const names = world.names(new RegExp(kind)).filter((name) => !before.includes(name))
            bad = names[random.below(names.length)]!
            damage(world, bad, fault)
          }
          await simulation.advance(DAY_MS / 3)
        }
      }
    },
  )
}
