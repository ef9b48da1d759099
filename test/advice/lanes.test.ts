/** The advice for machines with several cores. */
import { heed } from './heed'
import { addressOf, KEYS, Operator } from './operator'
import { DATA } from './simulated-node'

/** Waits until both lanes of a machine are members. */
async function untilLanes(operator: Operator, index: number): Promise<void> {
  await operator.until(() => operator.machines[index]!.lanes[1]?.epoch, Boolean)
}

function emptyLane(operator: Operator, index: number, lane: 0 | 1): void {
  operator.kill(index)
  const disk = operator.disk(index)
  for (const path of disk.paths()) if (path.includes('/lanes/') === lane > 0) disk.unlink(path)
}

Operator.test('lanes: more replicas than machines', { nodes: 0, isNew: true }, async (operator) => {
  await operator.startNew('--found --cores 2 --rf 2')
  await operator.log(0)
  await operator.startWith(0, operator.heed('Start with …, or name all machines in --members.')[0]!)
  await operator.fill()
})

Operator.test('lanes: fewer machines than replicas are left', {}, async (operator) => {
  operator.empty(1)
  operator.empty(2)
  await operator.startWith(0, '--recover')
  await operator.status('no-quorum', 'were removed')
  await operator.startWith(0, '--cores 2')
  await operator.log(0, '--cores needs')
  operator.heed('Restart it once the cluster has that.')
  for (const _ of [1, 2]) await operator.startNew()
  await operator.type(`cassio members --add ${addressOf(3)} ${addressOf(4)} --accept-loss --wait`)
  await operator.start(0)
  await untilLanes(operator, 0)
})

Operator.test('lanes: too little memory, then more cores', { nodes: 1 }, async (operator) => {
  await operator.startWith(0, '--cores 4 --total-memory-bytes 1GiB')
  await operator.log(0)
  operator.heed('Raise --total-memory-bytes, or use fewer --cores.')
  await operator.startWith(0, '--cores 2')
  await operator.log(0, 'number of lanes')
  const [command] = operator.heed('Move the data with: …')
  await operator.type(command!.replace('ADDRESS', addressOf(0)))
  await untilLanes(operator, 0)
})

Operator.test('lanes: one has lost its data', { nodes: ['--cores 2', ''] }, async (operator) => {
  await untilLanes(operator, 0)
  await operator.untilReady()
  await operator.machines[0]!.lanes[1]!.close()
  await operator.status('node-down', 'other lanes do')
  operator.heed('If it hangs, its supervisor restarts it after 30 s.')
  operator.heed("Otherwise read the machine's log, and check that the lane's port is open.")
  const [command] = operator.heed('If the lane has lost its data, … shows the command.')
  emptyLane(operator, 0, 1)
  await operator.start(0)
  await operator.type(command!)
  await operator.type(/cassio members --replace .*/.exec(operator.shown)![0])
})

Operator.test(
  'lanes: --data names one of them',
  { nodes: 1, flags: '--cores 2' },
  async (operator) => {
    await untilLanes(operator, 0)
    await operator.startWith(0, `--cores 1 --data ${DATA}/lanes/1`)
    await operator.log(0)
    operator.heed("Give --data the machine's directory, and keep each lane in its folder lanes/N.")
    await operator.startWith(0, `--cores 2 --data ${DATA}`)
  },
)

Operator.test(
  'lanes: the only voter has lost its files',
  { nodes: 1, flags: '--cores 2' },
  async (operator) => {
    await operator.withClient(async (client) => {
      const upper = operator.machines[0]!.lanes[1]!.address
      operator.keys = KEYS.filter((key) => client.where(key).replicas[0]!.address === upper)
    })
    emptyLane(operator, 0, 0)
    await operator.startWith(0, '--recover')
    await operator.log(0, 'recover is ignored')
    const [epoch] = operator.heed('If most voters are lost for good, start with --recover …')
    await operator.startWith(0, `--recover ${epoch}`)
    await operator.log(0, 'decides on members')
    const [command] = operator.heed('Once lane 0 has joined again, type: …')
    await operator.untilJoined(0)
    await operator.type(command!)
  },
)

Operator.test(
  'lanes: a removed machine has only copies',
  { nodes: ['', '--cores 2'], flags: '--rf 1' },
  async (operator) => {
    await operator.withClient(async (client) => {
      operator.keys = KEYS.filter((key) => client.where(key).replicas[0]!.address === addressOf(0))
    })
    operator.kill(1)
    await operator.status('node-down')
    await operator.type(`cassio members --remove ${addressOf(1)} --accept-loss`)
    await operator.startWith(1, `${operator.joinFlag} --rejoin`)
    await operator.start(1)
    await operator.log(1)
    expect(operator.heed('If only lane … is affected, ….')).toEqual(['0', `keep ${DATA}/lanes`])
    emptyLane(operator, 1, 0)
    await operator.start(1)
    await operator.log(1, 'its directory is kept')
    const moved = operator.heed('If that lasts, move … away, so that the lane can join again.')
    expect(moved).toEqual([`${DATA}/lanes/1`])
    emptyLane(operator, 1, 1)
    await operator.start(1)
    await untilLanes(operator, 1)
  },
)

Operator.test(
  'lanes: a program starts lane 0 alone',
  { nodes: ['--cores 2', ''] },
  async (operator) => {
    await operator.startWithout(0, '--cores')
    const reason = await operator.until(() => operator.machines[0]!.node?.unreadiness(), Boolean)
    heed('start it by `cassio node`', reason!)
    await operator.startWith(0, '--cores 2')
  },
)

Operator.test(
  'lanes: they no longer fit into the memory',
  { nodes: 1, flags: '--cores 2' },
  async (operator) => {
    const limit = '--total-memory-bytes 600MiB'
    await operator.startWith(0, `--cores 1 ${limit}`)
    await operator.log(0)
    operator.heed('Lanes … are still members, and run whatever --cores says.')
    const [flag, command] = operator.heed(
      'To drain the upper ones, start with --cores 1 and without …, and type: ….',
    )
    operator.heed('Once their directories are gone from …, restart with the limit.')
    await operator.startWithout(0, flag!)
    await operator.type(command!)
    await operator.until(
      () => operator.machines[0]!.lanes[1],
      (lane) => lane === undefined,
    )
    await operator.simulation.sleep(5_000)
    await operator.startWith(0, limit)
    expect(operator.machines[0]!.refusals).toEqual([])
  },
)
