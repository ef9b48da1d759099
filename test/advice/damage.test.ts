/** The advice for damaged data directories. */
import { heedSection } from './heed'
import { addressOf, Operator } from './operator'
import { DATA } from './simulated-node'

const ONE = { nodes: 1 }
const SMALL_TABLES = { flags: '--memtable-bytes 64KiB' }

/** Makes nodes distrust all their replicas. The values are still there. */
async function loseReplicas(operator: Operator, ...indexes: number[]): Promise<void> {
  for (const index of indexes) {
    operator.kill(index)
    operator.disk(index).unlink(`${DATA}/promises`)
  }
  await operator.start(...indexes)
}

async function acceptDamage(operator: Operator, index: number): Promise<void> {
  const [path] = operator.heed(
    'To go on without what is damaged, type this and start the node again: touch …',
  )
  await operator.type(`touch ${path}`, index)
  await operator.start(index)
}

Operator.test('the page: two replicas are damaged: both accept it', {}, async (operator) => {
  const code = heedSection('A disk is damaged')
  await loseReplicas(operator, 0, 1)
  await operator.status('data-damaged')
  operator.heed('Check the disk.')
  operator.heed('If another replica is damaged too, …, each damaged node waits for you.')
  for (const index of [0, 1]) await acceptDamage(operator, index)
  await operator.type(code('cassio repair --full'))
})

Operator.test('an only copy is damaged: that is accepted', ONE, async (operator) => {
  operator.damage(0, 'raft')
  await operator.start(0)
  await operator.log(0)
  await acceptDamage(operator, 0)
})

Operator.test('the log of an only copy is damaged: its writes are kept', ONE, async (operator) => {
  await operator.withClient((client) => client.set('lost', 'flipped'))
  await operator.withClient((client) => client.set('later', 1))
  operator.kill(0)
  const disk = operator.disk(0)
  const log = disk.paths().findLast((path) => path.endsWith('.log'))!
  disk.flipBit(log, 8 * disk.peek(log).indexOf('flipped'))
  await operator.start(0)
  await operator.log(0)
  const [command] = operator.heed(
    'To keep the later writes of its log, run … after the next start.',
  )
  await acceptDamage(operator, 0)
  operator.kill(0)
  await operator.type(command!)
  await operator.start(0)
  expect(await operator.withClient((client) => client.get('later'))).toBe(1)
})

Operator.test('a block is damaged: the node is replaced', SMALL_TABLES, async (operator) => {
  await operator.writeTables()
  operator.kill(1)
  await operator.damageBlock(2)
  await operator.status('data-damaged', 'block')
  operator.heed('Check the disk, with smartctl -a and dmesg.')
  operator.heed('If this comes back, replace the node.')
  await operator.start(1)
  await operator.type(`cassio members --replace ${addressOf(2)}=${await operator.startNew()}`)
})

Operator.test(
  'a founder has lost its map and its vote: it asks another member',
  ONE,
  async (operator) => {
    const others = [await operator.startNew(), await operator.startNew()]
    await operator.type(`cassio members --add ${others.join(' ')} --rf 3`)
    await operator.fill()
    operator.damage(0, 'cluster-map')
    await operator.start(0)
    await operator.log(0)
    operator.heed(
      'Start the node with --join and the address of another member, or restore a backup.',
    )
    await operator.startWith(0, operator.joinFlag)
  },
)

Operator.test(
  'a node has lost its map, and a voter is lost: another recovers',
  {},
  async (operator) => {
    operator.empty(2)
    operator.damage(0, 'cluster-map', 'raft')
    await operator.start(0)
    await operator.log(0, 'needs the cluster map')
    operator.heed(
      'If the other voters can never be a majority again, stop this node and keep its directory.',
    )
    operator.kill(0)
    await operator.startWith(
      1,
      operator.heed('Then restart another one with …, and follow its status.')[0]!,
    )
    await operator.status('no-quorum', 'were removed')
    await operator.type(operator.heed('To continue with what is left, type: …')[0]!)
  },
)

Operator.test('a rebuild stands still: the damage is accepted', {}, async (operator) => {
  await loseReplicas(operator, 0, 1)
  await operator.untilStalled()
  operator.heed('If the status shows a full disk or no leader, solve that first.')
  const [, touch, repair] = operator.heed(
    'If no intact replica can return, …: type …, restart the node, and run … once it is ready.',
  )
  for (const index of [0, 1]) {
    await operator.type(touch!, index)
    await operator.start(index)
  }
  await operator.untilReady()
  await operator.type(repair!)
})

for (const isLost of [false, true])
  Operator.test(
    `compaction fails: ${isLost ? 'the node is replaced' : 'the cause is removed'}`,
    { ...ONE, ...SMALL_TABLES },
    async (operator) => {
      const { compactor } = operator.machines[0]!.node!.coordinator.shared.store as unknown as {
        compactor: { merge(): never }
      }
      const merge = jest.spyOn(compactor, 'merge').mockImplementation(() => {
        throw new Error('EMFILE: too many open files')
      })
      await operator.writeTables()
      await operator.status('compaction-failing')
      operator.heed('Remove the cause of that error: check space, permissions and dmesg.')
      const [command] = operator.heed('If the disk fails, start an empty node and type: …')
      if (isLost) await operator.type(command!.replace('NEW', await operator.startNew()))
      else merge.mockRestore()
    },
  )

Operator.test('an only copy has lost its manifest: it is salvaged', ONE, async (operator) => {
  const machine = operator.machines[0]!
  operator.shown = await machine.type(`cassio salvage ${DATA}`, 2)
  operator.heed('Stop the node first.')
  operator.damage(0, 'MANIFEST', 'cluster-map')
  operator.shown = await machine.type('cassio salvage /simulated-other', 2)
  operator.heed("Give the node's --data.")
  operator.shown = await machine.type(`cassio salvage ${DATA}`, 2)
  operator.heed('Start the node once, so that it gets the map again.')
  operator.heed('Then repeat this command.')
  await operator.start(0)
  await operator.log(0)
  const [command] = operator.heed(
    'To recover the data from the other files, type this and start the node again: …',
  )
  operator.kill(0)
  await operator.type(command!)
  await operator.start(0)
})

Operator.test('a node is in doubt of its id: that is confirmed', { nodes: 2 }, async (operator) => {
  const { nodeId } = operator.machines[1]!.node!
  operator.damage(1, 'identity', 'mark', 'mark.recent')
  operator.machines[1]!.address = '2.invalid:9001'
  await operator.startWith(1, operator.joinFlag)
  await operator.log(1)
  operator.heed('Start the node at its former address, if that has changed.')
  operator.machines[1]!.address = addressOf(1)
  await operator.start(1)
  await operator.log(1)
  const [id, command] = operator.heed(
    'If this is the directory of node …, type this and start the node again: …',
  )
  expect(id).toBe(nodeId)
  await operator.type(command!, 1)
  await operator.start(1)
})
