import type { Proposal } from '@cassiopeia/backup'
import { renderProposals, undecided } from '../../../src/verbs/backup/render-plan'

function pointAt(time: string) {
  const takenAtMs = Date.parse(`2026-12-18T${time}Z`)
  return { name: time, line: 'a', chain: 'a/b', number: 0, takenAtMs, label: 'a.2' }
}

test('plan: a misdated point, and a keyspace that the point lacks: it has the options for each answer', () => {
  const [proposed, doubted] = [pointAt('15:00'), pointAt('15:30')]
  const proposals: Proposal[] = [
    { about: 'time', doubted, runnerTimeMs: doubted.takenAtMs + 3_600_000, proposed },
    { about: 'lacking', keyspaces: [{ name: 'shop', earlier: pointAt('14:00') }] },
  ]
  expect(renderProposals(proposals, undefined).split('\n')).toEqual([
    'to be decided:',
    expect.stringMatching(
      /^ {2}1\. the restore point of .*15:30:00Z may be too late: .*16:30:00Z$/,
    ),
    expect.stringMatching(/proposed: .* --at 2026-12-18T15:00:00.000Z$/),
    '  2. the restore point lacks the keyspace shop',
    expect.stringContaining('proposed: restore the rest'),
    '       --keyspace shop --cluster a.2 --at 2026-12-18T14:00:00.000Z',
    expect.stringMatching(/everything .* --at 2026-12-18T14:00:00.000Z$/),
  ])
  expect(undecided(proposals, undefined).advice).toMatch(/--accept.*T15:30.*T14:00/)
})
