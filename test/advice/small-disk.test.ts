/** The advice for a change of members that a disk is too small for. */
import { addressOf, Operator } from './operator'

const LAYOUT = {
  nodes: 1,
  flags: '--rf 1 --disk-reserve-bytes 256KiB --memtable-bytes 128KiB --segment-bytes 128KiB',
}

/** Leaves the drain of node 0 waiting for node 1. */
async function stallMove(operator: Operator): Promise<void> {
  const more = Array.from({ length: 60 }, (_, i) => `large-${i}`)
  await operator.withClient(async (client) => {
    for (const key of more) await client.set(key, Buffer.alloc(50_000, key))
  })
  operator.addMachine(`${operator.joinFlag} ${LAYOUT.flags}`)
  operator.disk(1).faults.quotaBytes = 2_000_000
  await operator.start(1)
  await operator.type(`cassio members --add ${addressOf(1)} --weight ${addressOf(1)}=64 --plan`)
  expect(operator.shown).toMatch(
    /2.invalid:9000 would need about [\d.]+ MiB and has [\d.]+ MiB free/,
  )
  const change = { add: [addressOf(1)], weights: [{ node: addressOf(1), weight: 64 }] }
  await operator.withClient((client) => client.members({ action: 'change', change }))
  await operator.status('moving', 'too little space')
}

Operator.test('a disk is too small for a move: it is enlarged', LAYOUT, async (operator) => {
  await stallMove(operator)
  operator.heed('Free space on its disk or enlarge the disk, and the change continues by itself.')
  operator.disk(1).faults.quotaBytes = 8_000_000
})

Operator.test('a disk is too small for a move: the node is replaced', LAYOUT, async (operator) => {
  await stallMove(operator)
  const [command] = operator.heed(
    'If the disk cannot grow, start a node with a larger one and type: cassio members --replace …=NEW',
  )
  await operator.type(`cassio members --replace ${command}=${await operator.startNew()}`)
  await operator.until(
    () => operator.machines[1]!.node,
    (node) => node === undefined,
  )
})
