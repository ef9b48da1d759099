import { KeyedRandom } from '@cassiopeia/env'
import { schemeOf } from '@cassiopeia/protocol'
import { loadMachineRules, type ObservedMember } from '@cassiopeia/server'
import { seeds } from '../../../../test/seed'
import { nextStep, type Observation, type Site } from '../../src/scaler/next-step'

const { PATIENCE_MS } = loadMachineRules()

/**
 * A member is the number of its pod, and letters: j has joined, d is draining, x does not answer,
 * v votes. That word is also its id. Unless one has a v, those with a share in pods 0 to 2 vote.
 */
function membersOf(text: string): ObservedMember[] {
  return text.split(' ').map((id) => {
    const pod = Number.parseInt(id, 10)
    const role = id.includes('j') ? 'joined' : id.includes('d') ? 'draining' : 'normal'
    const isVoter = text.includes('v') ? id.includes('v') : pod < 3 && role !== 'joined'
    return { id, address: `db-${pod}.db-nodes:9000`, role, isAlive: !id.includes('x'), isVoter }
  })
}

type More = Partial<{ replicationFactor: number; isMoving: boolean; unchangedMs: number }>

function observe(replicas: number, pods: number, members: string, more: More = {}): Observation {
  const { replicationFactor = 3, isMoving = false, unchangedMs = 0 } = more
  const cluster =
    members === '' ? undefined : { replicationFactor, isMoving, members: membersOf(members) }
  return { name: 'db', replicas, pods, cluster, unchangedMs }
}

const LATE = { unchangedMs: PATIENCE_MS }
const SINGLE = { replicationFactor: 1 }
const scale = (pods: number) => ({ kind: 'scale', pods })
const change = (request: object) => ({ kind: 'change', change: request })
const says = (kind: string, text: string) => ({ kind, text: expect.stringContaining(text) })
const replace = (old: string, by: string) => ({ old, by })

const CASES: [string, Observation, object][] = [
  ['a new StatefulSet', observe(3, 1, ''), scale(3)],
  ['no cluster yet', observe(3, 3, ''), says('wait', 'do not answer')],
  ['no cluster, and too many pods', observe(3, 5, '', LATE), says('blocked', 'recover')],
  ['all is as wanted', observe(3, 3, '0 1 2'), says('done', '3 nodes')],
  ['more replicas', observe(5, 3, '0 1 2'), scale(5)],
  ['kubectl scale has stopped members', observe(3, 3, '0 1 2 3x 4dx'), scale(5)],
  ['kubectl scale has added pods', observe(3, 5, '0 1 2 3j'), scale(3)],
  ['one of two new pods has joined', observe(5, 5, '0 1 2 3j'), says('wait', 'db-4 to join')],
  ['both have joined', observe(5, 5, '0 1 2 3j 4j'), change({ add: ['3j', '4j'] })],
  ['one never joins', observe(5, 5, '0 1 2 3j 4jx', LATE), change({ add: ['3j'] })],
  ['one is still missing', observe(5, 5, '0 1 2 3', LATE), says('blocked', 'db-4 to join')],
  ['data moves', observe(4, 4, '0 1 2 3', { isMoving: true, ...LATE }), says('wait', 'to move')],
  ['fewer replicas', observe(3, 5, '0 1 2 3 4'), change({ drain: ['3', '4'] })],
  ['a drain runs', observe(3, 5, '0 1 2 3d 4d', { isMoving: true }), says('wait', 'to move')],
  ['more replicas during a drain', observe(4, 5, '0 1 2 3d 4d'), change({ add: ['3d'] })],
  ['far more replicas during a drain', observe(6, 6, '0 1 2 3d 4j'), change({ add: ['3d'] })],
  ['the last pod is drained', observe(3, 5, '0 1 2 3d 4j'), scale(4)],
  [
    'only an earlier pod is drained',
    observe(3, 5, '0 1 2 3j 4d', { isMoving: true }),
    says('wait', 'to move'),
  ],
  ['drained pods still run', observe(3, 3, '0 1 2 3j'), says('done', '3 nodes')],
  ['drained pods have stopped', observe(3, 3, '0 1 2 3jx 4jx'), change({ remove: ['3jx', '4jx'] })],
  ['a member is down', observe(3, 3, '0 1x 2', LATE), says('blocked', 'db-1 to answer')],
  ['a lost volume', observe(3, 3, '0 1x 1j 2'), change({ replace: [replace('1x', '1j')] })],
  [
    'a volume lost during a drain',
    observe(3, 4, '0 1 2 3dx 3j'),
    change({ replace: [replace('3dx', '3j')] }),
  ],
  [
    'a volume lost twice',
    observe(3, 3, '0 1jx 1x 1j 2'),
    change({ replace: [replace('1x', '1j')] }),
  ],
  ['the successor is down too', observe(3, 3, '0 1x 1jx 2'), says('wait', 'db-1 to answer')],
  ['the former volume is back', observe(3, 3, '0 1 1jx 2'), change({ remove: ['1jx'] })],
  ['the successor was added by hand', observe(3, 3, '0 1x 1 2'), change({ remove: ['1x'] })],
  [
    'two lost volumes',
    observe(5, 5, '0 1 2 3x 3j 4x 4j'),
    change({ replace: [replace('3x', '3j'), replace('4x', '4j')] }),
  ],
  ['most voters are lost', observe(3, 3, '0 1x 2x', LATE), says('blocked', 'recover')],
  [
    'replicas below the factor',
    observe(2, 3, '0 1 2'),
    says('blocked', 'set replicas to 3 or more'),
  ],
  [
    'replicas below the factor, and a lost volume',
    observe(2, 3, '0 1 2x 2j'),
    change({ replace: [replace('2x', '2j')] }),
  ],
  ['drained pods are most voters', observe(1, 3, '0v 1jv 2jv', SINGLE), scale(2)],
  [
    'drained pods are needed as voters',
    observe(3, 5, '0v 1vx 2vx 3jv 4jv'),
    says('wait', 'to answer'),
  ],
  ['a drained pod is the only voter', observe(1, 2, '0 1jv', SINGLE), change({ drain: ['1jv'] })],
  ['most voters were stopped', observe(1, 1, '0v 1jvx 2jvx', SINGLE), scale(3)],
]

test.each(CASES)('scaler: %s: the next step', (_, observation, expected) => {
  const step = nextStep(observation)
  expect(step).toEqual({ text: step.text, ...expected })
})

test.each(['10.0.0.7:9000', 'db-old-3.db-nodes:9000', 'db-03.db-nodes:9000', '[::1]:9000'])(
  'scaler: a member at %s: is left alone',
  (address) => {
    const { cluster, ...rest } = observe(3, 3, '0 1 2 7 8j 9jx')
    const members = cluster!.members.map((each, at) => (at < 3 ? each : { ...each, address }))
    expect(nextStep({ ...rest, cluster: { ...cluster!, members } }).kind).toBe('done')
  },
)

/** The scaler of west, beside three voters in pods of the same names in east. */
function observeWest(replicas: number, members: string, factor: number, more: Site = {}) {
  const far = membersOf('0v 1v 2v').map((each) => {
    const address = each.address.replace(':', '.east:')
    return { ...each, id: `east-${each.id}`, address, datacenter: 'east' }
  })
  const own = membersOf(members).map((each) => ({ ...each, datacenter: 'west', isVoter: false }))
  const scheme = factor === 0 ? undefined : schemeOf({ east: 3, west: factor }, ['east'])
  const cluster = { replicationFactor: 3, scheme, isMoving: false, members: [...far, ...own] }
  const site = { domain: 'db-nodes', datacenter: 'west', factor: 2, ...more }
  const pods = Math.max(replicas, own.length)
  return { name: 'db', replicas, pods, cluster, unchangedMs: PATIENCE_MS, ...site }
}

const LEAVE = { leave: true }
const west = (factor: number) => ({ factors: { west: factor } })
const place = (node: string) => ({ node, datacenter: 'sea' })
const RENAMED = { datacenter: 'sea', factor: undefined }

test.each<[string, Observation, object]>([
  ['it has joined', observeWest(2, '0j 1j', 0), change({ add: ['0j', '1j'], ...west(2) })],
  ['too few have joined', observeWest(2, '0j', 0), says('blocked', 'db-1 to join')],
  [
    'its name is taken',
    observeWest(2, '0j 1j', 0, { datacenter: 'east' }),
    says('blocked', 'as east'),
  ],
  ['it grows, with another factor', observeWest(2, '0 1j', 1), change({ add: ['1j'] })],
  ['it shrinks below the home', observeWest(2, '0 1 2', 2), change({ drain: ['2'] })],
  ['it would shrink too far', observeWest(3, '0 1 2 3', 4), says('blocked', '4 or more')],
  ['it leaves', observeWest(2, '0 1', 2, LEAVE), change({ drain: ['0', '1'], ...west(0) })],
  ['it stays after all', observeWest(2, '0d 1j', 2), change({ add: ['0d', '1j'], ...west(2) })],
  ['it has left', observeWest(2, '0j 1j', 0, LEAVE), scale(0)],
  ['its pods stop', { ...observeWest(1, '0j', 0, LEAVE), pods: 0 }, says('blocked', 'to stop')],
  ['it gets a name', observeWest(1, '0', 0, RENAMED), change({ place: [place('0')] })],
  ['it gets a name too late', observeWest(1, '0', 1, RENAMED), says('blocked', 'to west again')],
  ['a pod exits with that name', observeWest(2, '0 1x', 2, RENAMED), says('blocked', 'west again')],
])('scaler of a datacenter: %s: the next step', (_, observation, expected) => {
  const step = nextStep(observation)
  expect(step).toEqual({ text: step.text, ...expected })
})

test('scaler: any observation: no pod with data stops, and no live member is given up', () => {
  for (const seed of seeds(2_000)) {
    const random = new KeyedRandom(seed, 'next-step')
    const words = Array.from({ length: 1 + random.below(8) }, (_, at) => {
      const [role, state] = [['', '', 'j', 'd'][random.below(4)], random.chance(0.3) ? 'x' : '']
      return `${random.below(6)}${role}${state}${at === 0 || random.chance(0.3) ? 'v' : ''}-${at}`
    })
    const more = {
      replicationFactor: 1 + random.below(3),
      unchangedMs: random.below(2) * PATIENCE_MS,
    }
    const observation = observe(1 + random.below(6), random.below(8), words.join(' '), more)
    const step = nextStep(observation)
    const wrong = words.filter((id) => {
      if (step.kind === 'scale') return !id.includes('j') && Number.parseInt(id, 10) >= step.pods
      if (step.kind !== 'change') return false
      const { remove = [], replace = [] } = step.change
      return !id.includes('x') && [...remove, ...replace.map(({ old }) => old)].includes(id)
    })
    expect([seed, wrong, 'change' in step && 'acceptLoss' in step.change]).toEqual([
      seed,
      [],
      false,
    ])
  }
})

/** A machine in the pod db-3. Its lanes are written as in `membersOf`, with the lane's number. */
function lanesOf(cores: number, text: string, machine = 'a'): ObservedMember[] {
  return membersOf(text).map(({ id, ...rest }) => {
    const lane = Number.parseInt(id, 10)
    const address = `db-3.db-nodes:${9001 + lane}`
    return { ...rest, id: machine + id, address, machine, lane, cores, isVoter: id.includes('v') }
  })
}

const LOST = lanesOf(2, '0x 1x', 'b')

test.each([
  ['a new pod lacks a lane', 4, lanesOf(4, '0j 1j 3j'), says('wait', 'db-3 to join')],
  ['a new pod has all lanes', 4, lanesOf(2, '0j 1j'), change({ add: ['a0j'] })],
  ['all have their share', 4, lanesOf(2, '0 1'), says('done', '4 nodes')],
  ['one is down', 4, lanesOf(2, '0 1x'), says('wait', 'db-3 to answer')],
  ['more cores, before all have joined', 4, lanesOf(4, '0 1j'), says('wait', 'db-3 to answer')],
  ['more cores', 4, lanesOf(2, '0 1j'), change({ add: ['a0'] })],
  ['fewer cores', 4, lanesOf(1, '0 1'), change({ add: ['a0'] })],
  ['a surplus lane drains', 4, lanesOf(1, '0 1d'), says('done', '4 nodes')],
  ['more cores while it drains', 4, lanesOf(2, '0 1d'), change({ add: ['a0'] })],
  [
    'one has lost its directory',
    4,
    lanesOf(2, '0 1x 1j'),
    change({ replace: [replace('a1x', 'a1j')] }),
  ],
  ['fewer replicas', 3, lanesOf(2, '0jx 0 1'), change({ drain: ['a0'] })],
  ['the last lane still drains', 3, lanesOf(2, '0j 1d'), says('wait', 'waiting')],
  ['a new volume lacks a lane', 4, [...LOST, ...lanesOf(2, '0j')], says('wait', 'db-3 to join')],
  [
    'a new volume with other cores',
    4,
    [...LOST, ...membersOf('3j')],
    change({ replace: [replace('b0x', '3j')] }),
  ],
])('scaler: lanes: %s', (_, replicas, lanes, step) => {
  const { cluster, ...rest } = observe(replicas, 4, '0 1 2')
  const members = [...cluster!.members, ...lanes]
  expect(nextStep({ ...rest, cluster: { ...cluster!, members } })).toMatchObject(step)
})

test('scaler: the pods do not have the wanted cores: it is not done', () => {
  const step = nextStep({ ...observe(3, 3, '0 1 2', LATE), cores: 4 })
  expect(step).toMatchObject(says('blocked', 'db-2 to restart with 4 cores'))
})

test.each([
  [{}, says('wait', 'to restart')],
  [LATE, change({ add: ['a0'] })],
])('scaler: only one pod has the new cores, %j: its move waits for a while', (more, step) => {
  const { cluster, ...rest } = observe(4, 4, '0 1 2', more)
  const members = [...cluster!.members, ...lanesOf(2, '0 1j')]
  expect(nextStep({ ...rest, cores: 2, cluster: { ...cluster!, members } })).toMatchObject(step)
})
