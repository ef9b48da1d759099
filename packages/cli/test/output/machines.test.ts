import type { MemberStatus, MembersPlan } from '@cassiopeia/protocol'
import { machineStatuses } from '../../../kv/src/services/reports/machine-statuses'
import { planByMachine } from '../../src/output/machines'
import { adviseOnMembers, renderMemberList } from '../../src/output/members'
import { renderStatus } from '../../src/output/status'
import { plainStyle } from '../../src/output/style'
import { load, member, nodeStatus } from '../samples'

/** The status of one machine at 127.0.0.1:9000, with a lane for each argument. */
function statusOf(...lanes: Partial<MemberStatus>[]) {
  const usual = {
    machine: member(1).id,
    cores: 2,
    partitions: 512,
    load: load({ freeBytes: 2 ** 30 }),
  }
  const members = lanes.map((each, lane) =>
    member(lane + 1, { ...usual, role: 'normal', lane, ...each }),
  )
  const machines = machineStatuses(members)
  return nodeStatus({
    members,
    machines,
    nodeId: member(1).id,
    partitionBits: 10,
    replicationFactor: 1,
  })
}

describe('output: machines', () => {
  test('members: a lane is down: sums for the machine, its disk once, and that lane below', () => {
    expect(
      renderMemberList(statusOf({}, { state: 'suspected' }), plainStyle),
    ).toMatchInlineSnapshot(`
"ADDRESS           ID        ROLE    STATE      LANES         VOTES   SHARE     DATA   FREE
127.0.0.1:9000    00000001  normal  degraded   1 of 2 alive  -      100.0%    3 KiB  1 GiB
  127.0.0.1:9002  00000002  normal  suspected  lane 1        -       50.0%  1.5 KiB      -"
`)
  })

  test('status: all is well: lanes are listed only with --verbose', () => {
    const text = renderStatus(statusOf({}, {}), false, plainStyle)
    expect(text).toMatch(/1 machine, 2 lanes.*127.0.0.1:9000 \*/s)
    expect(text).not.toMatch(/:900[12]/)
    expect(renderStatus(statusOf({}, {}), true, plainStyle)).toMatch(
      /^ {2}127.0.0.1:9002 .*lane 1/m,
    )
  })

  test.each<[string, Partial<MemberStatus>[], RegExp]>([
    ['all is well', [{}, {}], /^$/],
    ['more cores', [{}, { role: 'joined' }], /^--cores .* --add 127.0.0.1:9000$/],
    ['fewer cores', [{ cores: 1 }, {}], /^--cores .* --add 127.0.0.1:9000$/],
    ['an abandoned switch', [{ cores: 1 }, { role: 'joined' }], /^--cores /],
    ['a lane has not joined', [{}], /see its log$/],
    ['a new machine', [{ role: 'joined' }, { role: 'joined' }], /^nodes .* --add 127.0.0.1:9000$/],
    [
      'an emptied lane',
      [{}, { state: 'suspected' }, { lane: 1, role: 'joined' }],
      /^lane 1 .* --replace 00000002=00000003$/,
    ],
  ])('advice: %s', (_, lanes, advice) => {
    expect(adviseOnMembers(statusOf(...lanes)).join('\n')).toMatch(advice)
  })

  test('plan: a lane leaves: its machine has one line, and stays', () => {
    const known = statusOf({}, {}).members.map((each) => ({
      ...each,
      weight: 1,
      state: 'normal' as const,
    }))
    const members = known.map(({ id, address }, at) => ({
      id,
      address,
      now: 5,
      freeThen: 70,
      isMember: at === 0,
    }))
    expect(planByMachine({ members } as unknown as MembersPlan, known).members).toMatchObject([
      { address: '127.0.0.1:9000', now: 10, freeThen: 70, isMember: true },
    ])
  })
})
