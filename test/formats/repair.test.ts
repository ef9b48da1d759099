import { type Disk, Simulation } from '@cassiopeia/env'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import { RepairState } from '../../packages/kv/src/replication/repair/repair-state'
import { RepairCutoffs } from '../../packages/kv/src/replication/replica/repair-cutoffs'

/** As release f8d857f6 encodes it: partition 1 is proven and dirty, and partition 3 is joined. */
const RELEASED = hexOf(
  '00000002',
  '00000001 000102030405 000102030405 000a0b0c0d0e 01',
  '00000003 000000000708 000000000000 000000000000 02',
)
/** Partition 2 is being filled under version 0x1234. */
const FILLING = hexOf('00000001', '00000002 000000000708 000000000000 000000001234 0a')
/** The same for partition 5, which lies in another keyspace and needs a full comparison. */
const FILLING_KEYSPACE = hexOf('00000001', '00000005 000000000708 000000000000 0000ffffffff 0e')

function hexOf(...rows: string[]): string {
  return rows.join('').replaceAll(' ', '')
}

function withDisk(body: (disk: Disk) => Promise<void>): Promise<void> {
  const simulation = new Simulation({ seed: 'formats' })
  return simulation.run(() => body(simulation.process('node').ports.disk))
}

const open = (disk: Disk) => RepairState.open(disk, '/repair', new RepairCutoffs(4, 8))
const stored = async (disk: Disk, path: string) => (await readRecord(disk, path))?.toString('hex')

test('formats: the repair record of a release: opens, and is written again as it was', () =>
  withDisk(async (disk) => {
    await writeRecord(disk, '/repair', Buffer.from(RELEASED, 'hex'))
    const state = await open(disk)
    const { cutoffs, verifiedMs } = state
    const rowOf = (at: number) => [
      cutoffs.cutoffOf(at),
      cutoffs.provenOf(at),
      verifiedMs[at],
      state.isDirty(at),
      state.hasJoined(at),
      state.fillVersionOf(at),
    ]
    expect(rowOf(1)).toEqual([0x0102030405, 0x0102030405, 0x0a0b0c0d0e, true, false, undefined])
    expect(rowOf(3)).toEqual([0x0708, 0, 0, false, true, undefined])
    await state.save()
    expect(await stored(disk, '/repair')).toBe(RELEASED)
    expect(await stored(disk, '/repair-keyspaces')).toBeUndefined()
  }))

test("formats: the repair record during a fill: has the row's version in place of a time", () =>
  withDisk(async (disk) => {
    const state = await open(disk)
    state.cover(8)
    state.join(2, 0x0708, 0x1234)
    state.join(5, 0x0708, 0xffffffff)
    state.markFullDue(5)
    await state.save()
    expect(await stored(disk, '/repair')).toBe(FILLING)
    expect(await stored(disk, '/repair-keyspaces')).toBe(FILLING_KEYSPACE)
    const reopened = await open(disk)
    expect([2, 5].map((at) => reopened.fillVersionOf(at))).toEqual([0x1234, 0xffffffff])
    expect([2, 5].map((at) => reopened.verifiedMs[at])).toEqual([0, 0])
  }))
