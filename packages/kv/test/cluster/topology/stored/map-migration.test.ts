import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { MapMigration } from '../../../../src/cluster/topology/stored/map-migration'

/** Each member is a letter for its machine, a capital if it answers. The first one leads. */
test.each([
  ['one machine', 'A', false, true],
  ['one machine with lanes', 'Aa', false, true],
  ['the second machine is not upgraded', 'Ab', false, false],
  ['only its own lanes answer', 'AAbb', false, false],
  ['the second machine is lost, and it recovers', 'Ab', true, true],
  ['both machines are upgraded', 'AB', false, true],
  ['one of three is down', 'ABc', false, true],
])('map migration: %s', (_, members, isForced, migrates) => {
  const storedView = {
    everyone: [...members].map((_, seat) => seat),
    isOnOwnMachine: (seat: number) => members[seat]!.toUpperCase() === 'A',
    isLive: (seat: number) => /[A-Z]/.test(members[seat]!),
  }
  const propose = jest.fn(async () => {})
  const map = { epoch: 1, voters: [], featureLevel: 5 }
  const authority = { isLeader: true, isBehind: false, map, voters: ['a'], propose }
  const recovery = { tick() {}, catchUp() {} }
  new MapMigration({ storedView, changes: { authority } } as never, recovery, isForced).tick()
  const change = { epoch: 1, voters: ['a'], featureLevel: FEATURE_LEVEL_MAX }
  expect(propose.mock.calls).toEqual(migrates ? [[change]] : [])
})
