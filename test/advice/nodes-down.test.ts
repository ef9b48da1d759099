/** The advice for nodes that do not answer. */
import { heed, heedSection } from './heed'
import { addressOf, Operator } from './operator'

/** Leaves a change of members waiting for node 3. */
async function stallMove(operator: Operator): Promise<void> {
  const address = await operator.startNew()
  await operator.withClient((client) =>
    client.members({ action: 'change', change: { add: [address] } }),
  )
  operator.kill(3)
  await operator.status('moving')
}

Operator.test('a node is down: it is started', {}, async (operator) => {
  heedSection('Nodes are down, and their disks are intact')
  operator.kill(2)
  await operator.status('node-down')
  operator.heed('Start it again.')
  await operator.start(2)
})

Operator.test('a node is lost: it is replaced', {}, async (operator) => {
  operator.empty(2)
  await operator.status('node-down')
  const [command] = operator.heed(
    'If its data is lost, start it empty with --join and --add, or start a new node and type: …',
  )
  await operator.type(command!.replace('NEW', await operator.startNew()))
})

Operator.test('a node is lost: it replaces itself', {}, async (operator) => {
  operator.empty(2)
  await operator.status('node-down')
  operator.heed(
    'If its data is lost, start it empty with --join and --add, or start a new node and type: …',
  )
  await operator.startWith(2, `${operator.joinFlag} --add`)
})

Operator.test(
  'a node had started without its disk: that member is removed',
  {},
  async (operator) => {
    operator.kill(2)
    await operator.start(operator.addMachine(operator.joinFlag, addressOf(2)))
    await operator.untilJoined(3)
    operator.kill(3)
    await operator.start(2)
    await operator.status('node-down', 'no share')
    const [id] = operator.heed('Remove that member: cassio members --remove …')
    await operator.type(`cassio members --remove ${id}`)
  },
)

Operator.test('most nodes are down: they are started', {}, async (operator) => {
  operator.kill(1, 2)
  await operator.status('no-quorum', addressOf(2))
  const [names] = operator.heed('Start these nodes again: ….')
  await operator.start(...names!.split(', ').map((name) => operator.indexOf(name)))
})

Operator.test('a move waits for a node: it is cancelled', {}, async (operator) => {
  await stallMove(operator)
  const commands = operator.heed('… shows how far the change is, … undoes it.')
  for (const command of commands) await operator.type(command.trim())
  await operator.type(`cassio members --remove ${addressOf(3)}`)
})

Operator.test('a node cannot join: the voters are started', {}, async (operator) => {
  operator.kill(1, 2)
  await operator.startNew()
  await operator.status('joining')
  await operator.type(operator.heed('A majority of the voters must answer: see ….')[0]!)
  await operator.start(1, 2)
  await operator.untilJoined(3)
})

Operator.test('the page: a dead machine is replaced', {}, async (operator) => {
  const code = heedSection('Replacing a dead machine')
  operator.empty(2)
  await operator.startNew(
    code('cassio node')
      .replace('cassio node', '')
      .replace(/--data \S+/, ''),
  )
  await operator.type(code('cassio members --replace'))
})

Operator.test('the page: a dead machine is removed', {}, async (operator) => {
  const code = heedSection('Replacing a dead machine')
  operator.empty(2)
  await operator.status('node-down')
  await operator.type(`${code('cassio members --remove')} ${code('--rf')}`)
})

Operator.test(
  'a member moves to the address of a lost one: that one is removed',
  { nodes: 2 },
  async (operator) => {
    await operator.start(operator.addMachine(operator.joinFlag, '2.invalid:9001'))
    await operator.type('cassio members --add 2.invalid:9001 --rf 3')
    operator.empty(1)
    operator.machines[2]!.address = addressOf(1)
    await operator.start(2)
    const reason = await operator.until(() => operator.machines[2]!.node?.unreadiness(), Boolean)
    const [command] = heed('start it at another address, or type: …', reason!)
    await operator.type(`${command} --rf 2`)
  },
)
