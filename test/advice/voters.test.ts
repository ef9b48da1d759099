/** The advice for a cluster that has lost most voters, or has no leader. */
import { insideOf } from '../inside'
import { heedSection } from './heed'
import { Operator } from './operator'

Operator.test('most nodes are lost: the last one recovers', {}, async (operator) => {
  operator.empty(1)
  operator.empty(2)
  await operator.status('no-quorum')
  const [flags] = operator.heed(
    'If most voters are lost for good, restart a node that is left once with ….',
  )
  await operator.startWith(0, flags!)
  await operator.status('no-quorum', 'were removed')
  await operator.type(operator.heed('To continue with what is left, type: …')[0]!)
})

for (const beginning of ['cassio members --add', 'cassio members --rf']) {
  Operator.test(`the page: most nodes are lost: ${beginning}`, {}, async (operator) => {
    const code = heedSection('Most nodes are lost')
    operator.empty(1)
    operator.empty(2)
    await operator.status('no-quorum')
    const [, epoch] = /epoch (\d+)/.exec(operator.shown)!
    await operator.startWith(0, code('--recover').replace('EPOCH', epoch!))
    await operator.status('no-quorum', 'were removed')
    if (beginning.endsWith('--add')) for (const _ of [1, 2]) await operator.startNew()
    await operator.type(code(beginning))
  })
}

Operator.test('no leader: the voters are started', {}, async (operator) => {
  operator.kill(1, 2)
  await operator.status('no-leader')
  const [names] = operator.heed('Start these nodes again, or restore the link to them: ….')
  await operator.start(...names!.split(', ').map((name) => operator.indexOf(name)))
})

Operator.test('no leader: the voters are lost', {}, async (operator) => {
  operator.empty(1)
  operator.empty(2)
  await operator.status('no-leader')
  const [step] = operator.heed('If they are lost for good, make sure that they are stopped, and …')
  await operator.startWith(0, /^restart a node that is left once with (.*)\.$/.exec(step!)![1]!)
  await operator.status('no-quorum', 'were removed')
  await operator.type(operator.heed('To continue with what is left, type: …')[0]!)
})

Operator.test('no leader, though all voters answer: one recovers', {}, async (operator) => {
  const { node } = operator.machines.find((each) => each.node!.leadsVoters)!
  const { authority } = insideOf(node!).membership.changes
  Object.defineProperty(authority, 'map', { value: { ...authority.map, epoch: 0 } })
  await operator.status('no-leader')
  operator.heed("If a voter's disk is full, free space.")
  const [flags] = operator.heed('Otherwise restart one voter ….')
  await operator.startWith(operator.indexOf(node!.address), flags!.replace('once with', ''))
})

Operator.test(
  'one of two replicas is left: the factor is lowered',
  { nodes: 2 },
  async (operator) => {
    operator.empty(0)
    await operator.startWith(1, '--recover 99')
    await operator.log(1, 'for another epoch')
    const [epoch] = operator.heed('If most voters are lost for good, start with --recover …')
    await operator.startWith(1, `--recover ${epoch}`)
    await operator.status('no-quorum', 'Too few nodes')
    const [command] = operator.heed(
      'Too few nodes are left for so many replicas: type …, or add nodes.',
    )
    await operator.type(command!.replace('N', '1'))
  },
)

Operator.test('--recover was used up: it is given an epoch', {}, async (operator) => {
  await operator.startWith(0, '--recover')
  await operator.log(0, 'nothing to recover')
  operator.empty(1)
  operator.empty(2)
  await operator.start(0)
  await operator.log(0, 'used before')
  operator.heed('Remove it from the settings.')
  const [how] = operator.heed('If most voters are lost for good now, start …')
  await operator.startWith(0, how!.replace('with ', ''))
  await operator.status('no-quorum', 'were removed')
  await operator.type(operator.heed('To continue with what is left, type: …')[0]!)
})
