/** The advice for datacenters that do not answer, and for their keyspaces. */
import { heedSection } from './heed'
import { type Layout, Operator } from './operator'

const TWO_SITES: Layout = {
  nodes: ['--datacenter east', '--datacenter east', '--datacenter west'],
  flags: '--replicas east=2,west=1 --home east',
}

/** Gives east up as the status says. The keyspace shop had replicas on both sides. */
async function loseEast(operator: Operator): Promise<void> {
  await operator.type('cassio keyspace shop --create')
  await operator.type('cassio set order 1 --keyspace shop --consistency ALL')
  operator.empty(0)
  operator.empty(1)
  await operator.status('no-quorum', 'no node in east')
  const [command] = operator.heed(
    'If they are lost for good, make sure that they are stopped, and type: …',
  )
  await operator.type(command!)
}

/** Leaves shop without replicas in the datacenter that takes the place of east. */
async function replaceEastByNorth(operator: Operator): Promise<void> {
  await loseEast(operator)
  await operator.startNew(`${operator.joinFlag} --datacenter north`)
  await operator.type('cassio members --add north --rf north=0')
  await operator.type('cassio keyspace new --create --rf north=1')
  await operator.status('lost-replicas')
}

Operator.test('a datacenter is down: it is started', TWO_SITES, async (operator) => {
  operator.kill(0, 1)
  await operator.status('no-quorum', 'no node in east')
  operator.heed('Start the nodes of … again, or restore the link to them.')
  await operator.start(0, 1)
})

Operator.test('a keyspace lacks a datacenter: it gets replicas', TWO_SITES, async (operator) => {
  await replaceEastByNorth(operator)
  await operator.type(operator.heed('Type: ….')[0]!)
})

Operator.test('a keyspace lacks a datacenter: it is left so', TWO_SITES, async (operator) => {
  await replaceEastByNorth(operator)
  await operator.type(operator.heed('To leave it as it is: ….')[0]!)
})

Operator.test('a datacenter is partly back: it gets nodes', TWO_SITES, async (operator) => {
  await loseEast(operator)
  await operator.startNew(`${operator.joinFlag} --datacenter east`)
  await operator.type('cassio members --add east --rf east=1')
  await operator.status('lost-replicas')
  const [site] = operator.heed('Add nodes to …, and … gets the others.')
  const address = await operator.startNew(`${operator.joinFlag} --datacenter ${site}`)
  await operator.type(`cassio members --add ${address}`)
})

Operator.test(
  'the page: a datacenter is lost, and taken back',
  {
    nodes: ['--datacenter east', '--datacenter west'],
    flags: '--replicas east=1,west=1 --home east',
  },
  async (operator) => {
    const code = heedSection('A datacenter is lost')
    operator.empty(0)
    await operator.status('no-quorum')
    await operator.type(code('cassio members --lost'))
    await operator.startWith(0, operator.joinFlag)
    for (const _ of [1, 2]) await operator.startNew(`${operator.joinFlag} --datacenter east`)
    await operator.type(code('cassio members --add'))
  },
)
