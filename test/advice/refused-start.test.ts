/** The advice of a node that does not start, or is not let in, because of its settings. */
import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { run } from '../../packages/cli/test/access/command-world'
import { SimDisk } from '../../packages/env/src/sim/sim-disk'
import { copyOf, putBack } from '../sim/damage/damages'
import { heedSection } from './heed'
import { addressOf, KEYS, Operator } from './operator'

const ONE = { nodes: 1 }

/** Starts a founder with an empty directory. @returns the command that replaces its former self. */
async function returnEmpty(operator: Operator): Promise<string> {
  operator.empty(2)
  await operator.start(2)
  await operator.log(2, 'has no data')
  return operator.heed(
    'start it with that data directory …, start it with --join and then type: …',
  )[1]!
}

Operator.test('a disk is not mounted: it is mounted', {}, async (operator) => {
  operator.kill(2)
  const copy = copyOf(operator.disk(2))
  await returnEmpty(operator)
  operator.kill(2)
  putBack(operator.disk(2), copy)
  await operator.start(2)
})

Operator.test('a founder returns empty: it replaces its former self', {}, async (operator) => {
  const command = await returnEmpty(operator)
  await operator.startWith(2, operator.joinFlag)
  await operator.type(command)
})

Operator.test('only the folders of a directory are left: it is replaced', {}, async (operator) => {
  operator.kill(2)
  const disk = operator.disk(2)
  for (const path of disk.paths()) if (!/\/(commit-log|tables)\//.test(path)) disk.unlink(path)
  await operator.start(2)
  await operator.log(2)
  operator.heed('Move … away and keep it.')
  operator.heed(
    'Then start with --join and --add, or restore a backup if no other node has the data.',
  )
  operator.empty(2)
  await operator.startWith(2, `${operator.joinFlag} --add`)
  await operator.untilJoined(2)
})

Operator.test('an empty founder is called by its cluster: it joins', ONE, async (operator) => {
  const others = [await operator.startNew(), await operator.startNew()]
  await operator.type(`cassio members --add ${others.join(' ')} --rf 3`)
  await operator.fill()
  operator.empty(0)
  await operator.start(0)
  await operator.log(0, 'founds none')
  operator.heed(
    'start it with its data directory or with --join, or stop the nodes of that cluster',
  )
  await operator.startWith(0, operator.joinFlag)
  await operator.type('cassio members')
  await operator.type(/cassio members --replace .*/.exec(operator.shown)![0])
})

Operator.test('a stranger lists the members: it joins', ONE, async (operator) => {
  await operator.startNew(`--members ${addressOf(0)},${addressOf(1)}`)
  await operator.log(1, 'is not a member')
  operator.heed('start it with --join to make it one')
  await operator.startWith(1, `--join ${addressOf(0)}`)
  await operator.untilJoined(1)
})

Operator.test('a removed node starts: it joins empty', {}, async (operator) => {
  operator.kill(2)
  await operator.status('node-down')
  await operator.type(`cassio members --remove ${addressOf(2)} --rf 2`)
  await operator.start(2)
  await operator.log(2)
  operator.heed('start it with an empty directory and --join.')
  operator.heed('Keep the old directory if keys were declared lost.')
  operator.empty(2)
  await operator.startWith(2, operator.joinFlag)
  await operator.untilJoined(2)
})

Operator.test(
  'a removed node has an only copy: it is kept',
  { flags: '--rf 1' },
  async (operator) => {
    operator.keys = await operator.withClient(async (client) =>
      KEYS.filter((key) => client.where(key).replicas[0]!.address !== addressOf(2)),
    )
    operator.kill(2)
    await operator.status('node-down')
    await operator.type(`cassio members --remove ${addressOf(2)} --accept-loss`)
    await operator.startWith(2, `${operator.joinFlag} --rejoin`)
    await operator.log(2)
    operator.heed('Move … away and keep it.')
    operator.heed('Then start with an empty directory.')
    operator.empty(2)
    await operator.start(2)
    await operator.untilJoined(2)
  },
)

Operator.test(
  'other partition bits: it starts with those of the cluster',
  ONE,
  async (operator) => {
    await operator.startNew(
      `${operator.joinFlag} --members ${addressOf(0)},${addressOf(1)} --partition-bits 11`,
    )
    await operator.log(1)
    const [bits] = operator.heed('start it with an empty directory and --partition-bits …')
    operator.empty(1)
    await operator.startWith(1, `--partition-bits ${bits}`)
    await operator.untilJoined(1)
  },
)

Operator.test(
  'another rack: it is moved there',
  {
    nodes: ['--datacenter east --rack a', '--datacenter east --rack a'],
    flags: '--replicas east=1',
  },
  async (operator) => {
    await operator.startWith(1, '--rack b')
    await operator.log(1)
    await operator.startWith(1, operator.heed('Start it with ….')[0]!)
    operator.heed('To move it, drain it after that start, and let it join with an empty directory.')
    await operator.type(`cassio members --drain ${addressOf(1)}`)
    operator.empty(1)
    await operator.startWith(1, `${operator.joinFlag} --rack b`)
    await operator.untilJoined(1)
  },
)

Operator.test('too low a feature level: it starts without the limit', ONE, async (operator) => {
  await operator.startNew(`${operator.joinFlag} --feature-level-max ${FEATURE_LEVEL_MAX - 1}`)
  await operator.log(1)
  operator.heed('upgrade it, or start it without --feature-level-max')
  await operator.startWithout(1, '--feature-level-max')
  await operator.untilJoined(1)
})

Operator.test('a cluster that a founder has seen is gone: it founds one', {}, async (operator) => {
  operator.empty(1)
  operator.empty(2)
  await operator.startWith(2, `${operator.joinFlag} --members ${[0, 1, 2].map(addressOf)}`)
  operator.empty(0)
  await operator.start(0, 1, 2)
  await operator.log(2, 'has seen a cluster')
  operator.heed('If that cluster is gone for good, start with an empty directory.')
  operator.empty(2)
  await operator.start(2)
  await operator.fill()
})

Operator.test(
  'the page: the secret is lost',
  { secret: 'the first secret, which is lost' },
  async (operator) => {
    heedSection('The secret is lost, or has leaked')
    operator.kill(0, 1, 2)
    operator.terminal.secret = 'the second secret, which is new'
    await operator.start(0, 1, 2)
  },
)

/** Starts a node whose system refuses to open files, and reads why it has not started. */
async function startWithFault(operator: Operator, code: string): Promise<void> {
  const error = Object.assign(new Error(code), { code })
  const open = jest.spyOn(SimDisk.prototype, 'lock').mockRejectedValue(error)
  await operator.start(0)
  await operator.log(0)
  open.mockRestore()
}

Operator.test('the system refuses the files: that is put right', ONE, async (operator) => {
  await startWithFault(operator, 'EACCES')
  operator.heed(
    'Run the node as the user who owns that path, or make this user its owner with chown.',
  )
  await startWithFault(operator, 'EROFS')
  operator.heed('use a path that can be written.')
  await startWithFault(operator, 'EMFILE')
  operator.heed('Raise how many files this process may open: ….')
  await operator.start(0)
})

Operator.test(
  'a weak secret: a strong one is made',
  { ...ONE, secret: 'weak' },
  async (operator) => {
    await operator.log(0, 'the secret has fewer')
    const [command] = operator.heed('Make a strong one with: …')
    operator.terminal.secret = (await run(command!.split(' ').slice(1))).out
    await operator.start(0)
    const log = operator.machines[0]!.process.logLines()
    expect(log.filter(({ event }) => event.includes('the secret has fewer'))).toHaveLength(1)
  },
)
