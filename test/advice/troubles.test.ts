/** The advice of `cassio status` for nodes that run, but are slow, full or set up wrongly. */
import * as version from '../../packages/kv/src/base/common/version'
import { heedSection } from './heed'
import { addressOf, Operator } from './operator'

const SMALL_DISK = {
  nodes: 1,
  flags: '--disk-reserve-bytes 4MiB --memtable-bytes 1MiB --segment-bytes 1MiB',
}

/** Writes in the background, so that the nodes measure their disks. */
function keepWriting(operator: Operator, seconds: number): Promise<void> {
  return operator.withClient(async (client) => {
    for (let i = 0; i < 5 * seconds; i += 1) {
      client.set('load', i).catch(() => {})
      await operator.simulation.sleep(200)
    }
  })
}

async function fillDisk(operator: Operator): Promise<void> {
  heedSection('A disk is full')
  const disk = operator.disk(0)
  disk.faults.quotaBytes = disk.usedBytes + 12_000_000
  await operator
    .withClient(async (client) => {
      for (let i = 0; i < 500; i += 1) await client.set(`large/${i}`, Buffer.alloc(100_000, i))
    })
    .catch(() => {})
  await operator.status('disk-full')
  operator.heed('Free space on the disk of its data directory, delete keys, or add a node.')
}

Operator.test('a wrong clock: it is set', {}, async (operator) => {
  const { process } = operator.machines[1]!
  process.skewClock(60_000)
  await operator.status('clock')
  operator.heed('Set the clock of its machine, best by NTP (timedatectl set-ntp true).')
  process.skewClock(-60_000)
})

Operator.test('a full disk: it is enlarged', SMALL_DISK, async (operator) => {
  await fillDisk(operator)
  operator.disk(0).faults.quotaBytes = Number.POSITIVE_INFINITY
})

Operator.test('a full disk: keys are deleted', SMALL_DISK, async (operator) => {
  await fillDisk(operator)
  await operator.type('cassio delete-prefix large/ --yes')
})

Operator.test('a full disk: a node is added', SMALL_DISK, async (operator) => {
  await fillDisk(operator)
  await operator.type(`cassio members --add ${await operator.startNew()}`)
})

Operator.test('a slow disk: its node is replaced', {}, async (operator) => {
  operator.disk(2).faults.slowFactor = 60
  await keepWriting(operator, 20)
  await operator.status('disk-slow')
  operator.heed('See what else uses this disk, with iostat -x 1 or iotop; replace it if it fails.')
  await operator.type(`cassio members --replace ${addressOf(2)}=${await operator.startNew()}`)
})

Operator.test('a slow processor: the other load ends', {}, async (operator) => {
  const { process } = operator.machines[2]!
  process.setProcessor({ eventMs: 10, kibMs: 2, stepMs: 1 })
  await operator.status('processor-slow')
  operator.heed(
    'See what else uses its processor, with top, and whether it swaps or has a CPU limit.',
  )
  await operator.type(operator.heed('If the node itself is busy, try ….')[0]!)
  process.setProcessor(undefined)
})

Operator.test('a slow link: it is mended', {}, async (operator) => {
  const [far, ...others] = operator.machines.map(({ process }) => process)
  for (const other of others) operator.simulation.setDistance(far!, other, 20)
  await operator.status('link-slow')
  operator.heed('Check its link for delay, loss and other traffic, with ping or mtr.')
  for (const other of others) operator.simulation.setDistance(far!, other, 0)
})

/** Adds a second node on the host of the first. */
async function shareHost(operator: Operator): Promise<void> {
  await operator.start(operator.addMachine(operator.joinFlag, '1.invalid:9001'))
  await operator.type('cassio members --add 1.invalid:9001')
  await operator.status('host-majority')
}

Operator.test('two nodes on one host: one leaves', {}, async (operator) => {
  await shareHost(operator)
  operator.heed('Use at least as many hosts as replicas.')
  operator.heed('Run one node with --cores on each….')
  await operator.type('cassio members --drain 1.invalid:9001')
})

Operator.test('two nodes on one host: they get a rack', {}, async (operator) => {
  await shareHost(operator)
  const [command] = operator.heed("give each host's nodes a rack of their own: …")
  const places = operator.addresses.map((address) => `${address}=dc1/host${address[0]}`)
  await operator.type(command!.replace('NODE=DC/RACK.', places.join(' ')))
})

Operator.test(
  'a node without TLS: it is restarted',
  { flags: '--tls off', secret: 'a secret that is long enough' },
  async (operator) => {
    for (const index of [0, 1]) await operator.startWithout(index, '--tls')
    await operator.type('cassio tls require --yes')
    await operator.status('tls-off', '', 2)
    operator.heed('Restart it without --tls off.')
    await operator.startWithout(2, '--tls')
  },
)

Operator.test('an upgrade is unfinished: it is finished', {}, async (operator) => {
  const earlier = jest.replaceProperty(version as { VERSION: string }, 'VERSION', '0.0.1')
  await operator.start(2)
  earlier.restore()
  await operator.status('versions')
  const [, address] = operator.heed('Upgrade to …: ….')
  await operator.start(operator.indexOf(address!))
})
