import { type ClusterMap, type ClusterMember, schemeOf } from '@cassiopeia/protocol'
import { AutopilotCore } from '../../../../src/cluster/members/autopilot/autopilot-core'
import { foundMap, makeMember } from '../support'

const LIMIT_S = 60

/**
 * A member is its host's letter, then `'` if it is the second one there, and its lane of two.
 * `+` runs with `--add`, `?` has joined without it, `!` is held, `-` is draining. `/DC/RACK` follows.
 */
function memberOf(word: string): ClusterMember {
  const [, host, again, lane, marks, datacenter = 'east', rack = 'r'] =
    /^([a-z])('?)(\d?)([-+?!]*)(?:\/(\w+)\/(\w+))?$/.exec(word)!
  return {
    ...makeMember(host!, { datacenter, rack }),
    id: `${host}${again}${lane}`,
    ...(lane && { lane: Number(lane), cores: 2, machine: host!, address: `${host}:${2 + +lane}` }),
    ...(/[+?]/.test(marks!) && { phase: 'joined' }),
    ...(marks!.includes('-') && { phase: 'draining' }),
    asksShare: marks!.includes('+'),
    isHeld: marks!.includes('!'),
  }
}

const EMPTY = foundMap([makeMember('a')], 1)

/** How the cluster is for some seconds. `down` and `unreached` list ids. */
interface Period {
  readonly s: number
  readonly members?: string
  readonly down?: string
  /** These do not answer the leader, but others hear them. */
  readonly unreached?: string
  readonly damaged?: string
  readonly term?: number
  readonly isPaused?: boolean
  readonly map?: Partial<ClusterMap>
}

/** The decisions at the end of the last period, in words. */
function decide(first: string, periods: readonly Period[]): string[] {
  const core = new AutopilotCore()
  let [nowMs, text, words] = [0, first, [] as string[]]
  for (const { s, down = '', unreached = '', term = 1, isPaused, ...more } of periods) {
    text = more.members ?? text
    const members = text.split(' ').map(memberOf)
    const map: ClusterMap = {
      ...EMPTY,
      members: [
        ...members,
        { ...EMPTY.members[0]!, datacenter: 'none', phase: 'joined', address: 'z:1' },
      ],
      seats: [...members.map(({ id }) => id), ...EMPTY.seats],
      replicationFactor: 3,
      removeDeadAfterMs: LIMIT_S * 1_000,
      ...more.map,
    }
    const isHeard = (id: string) => !down.split(' ').includes(id)
    const isLive = (id: string) => isHeard(id) && !unreached.split(' ').includes(id)
    const isDamaged = (id: string) => id === more.damaged
    const facts = { term, isLive, isHeard, isDamaged, isRefused: () => false }
    const endMs = nowMs + s * 1_000
    for (; !isPaused && nowMs <= endMs; nowMs += 1_000) {
      words = core.next(map, { ...facts, nowMs }).map((each) => {
        const { action, nodes, inMs, obstacle, request } = each
        if (request === undefined) return `no ${action} ${nodes}: ${obstacle}`
        return `${JSON.stringify(request).replace(/["{}[\]]/g, '')} in ${inMs! / 1_000}`
      })
    }
    nowMs = endMs
  }
  return words
}

const no = (text: string) => expect.stringMatching(new RegExp(`^no ${text}`))
const FOUR = 'a b c d'
const SEVEN = 'a b c d e f g'
const RACKS = 'a/east/1 b/east/1 c/east/2 d/east/2 e/east/3 f/east/3 g/east/3'
const SITES = `${SEVEN} h/west/r i/west/r`
const BY_SITE = { scheme: schemeOf({ east: 3, west: 1 }, ['east']) }
const OFF = { removeDeadAfterMs: 0 }
const RESTORING = { rows: new Map([[0, { holders: [0, 1, 99], factor: 3 }]]) }

test.each<[string, string, Period[], unknown[]]>([
  ['a node has joined without --add', 'a b c d?', [{ s: 30 }], []],
  ['a node has just joined', 'a b c d+', [{ s: 4 }], ['add:d in 6']],
  ['a node has answered for a while', 'a b c d+', [{ s: 10 }], ['add:d in 0']],
  ['a second one follows', 'a d+', [{ s: 8 }, { s: 4, members: 'a d+ e+' }], ['add:d,e in 6']],
  ['a new node restarts', 'a b d+', [{ s: 8 }, { s: 1, down: 'd' }, { s: 3 }], ['add:d in 7']],
  ['another new node is dead', 'a b d+ e+', [{ s: 10, down: 'e', map: OFF }], ['add:d in 0']],
  [
    'most members are dead, and have no data',
    'a b+ c? d? e? f?',
    [{ s: 60, down: 'c d e f' }],
    ['add:b in 0', 'remove:c in 0', 'remove:d in 0', 'remove:e in 0', 'remove:f in 0'],
  ],
  [
    'a larger datacenter is away',
    'a b+ c/west/r d/west/r e/west/r f/west/r',
    [{ s: 10, down: 'c d e f', map: OFF }],
    ['add:b in 0'],
  ],
  ['a lane has not joined', 'a d0+', [{ s: 300 }], [no('add d:1: not all of its lanes')]],
  ['all lanes have joined', 'a d0+ d1+', [{ s: 10 }], ['add:d0 in 0']],
  ['another machine lacks a lane', 'a d0+ e+', [{ s: 20 }], ['add:e in 100', no('add d:1')]],
  ['that lane never comes', 'a d0+ e+', [{ s: 120 }], ['add:e in 0', no('add d:1')]],
  ['a machine with data has more cores', 'a d0 d1+', [{ s: 30 }], []],
  ['an operator has held the node', 'a d+!', [{ s: 30 }], [no('add d:1: .* --add d:1$')]],
  ['its datacenter is new', 'a d+/west/r', [{ s: 30 }], [no('add d:1: .* --rf west=N')]],
  [
    'its rack is new, and there are fewer racks than replicas',
    'a b c/east/s d+/east/t e+',
    [{ s: 30 }],
    ['add:e in 0', no('add d:1: its rack t is new.* --rack r or s. To override: .* --add d:1$')],
  ],
  ['its rack is one more than needed', `${RACKS} h+`, [{ s: 10 }], ['add:h in 0']],
  ['its rack is new, and all nodes hold everything', 'a b d+/east/t', [{ s: 10 }], ['add:d in 0']],
  [
    'only another datacenter has its rack',
    'a b c h/west/t d+/east/t',
    [{ s: 10, map: BY_SITE }],
    [no('add d:1: its rack')],
  ],
  ['a node returns empty', "a b c c'+", [{ s: 10, down: 'c' }], ["replace:old:c,by:c' in 0"]],
  [
    'two nodes return empty',
    "a b b'+ c c'+ d",
    [{ s: 10, down: 'b c' }],
    ["replace:old:b,by:b',old:c,by:c' in 0"],
  ],
  ['a lane returns empty', "a c0 c1 c'1+", [{ s: 10, down: 'c1' }], ["replace:old:c1,by:c'1 in 0"]],
  [
    'it returns in another rack',
    `${FOUR} d'+/east/2`,
    [{ s: 90, down: 'd' }],
    [no('replace d:1: it is in east/2, and the member was in east/r'), 'remove:d in 0'],
  ],
  [
    'it returns in another datacenter',
    `${FOUR} d'+/west/r`,
    [{ s: 10, down: 'd' }],
    [no('replace d:1: .* Start it empty with --datacenter east --rack r$'), 'remove:d in 50'],
  ],
  [
    'a draining node returns empty',
    "a b c d- d'+!",
    [{ s: 60, down: 'd' }],
    [no('replace d:1: an operator has drained'), 'remove:d in 0'],
  ],
  [
    'a draining node returns empty, and the drain is cancelled',
    "a b c d d'+!",
    [{ s: 10, down: 'd' }],
    ["replace:old:d,by:d' in 0"],
  ],
  ['removal is off', FOUR, [{ s: 90, down: 'd', map: OFF }], []],
  [
    'removal is switched on',
    FOUR,
    [
      { s: 90, down: 'd', map: OFF },
      { s: 20, down: 'd' },
    ],
    ['remove:d in 40'],
  ],
  ['a node is dead for long enough', FOUR, [{ s: 60, down: 'd' }], ['remove:d in 0']],
  ['a node without data is dead', 'a b c d?', [{ s: 60, down: 'd' }], ['remove:d in 0']],
  ['a tie-breaker is dead', 'a b c d?/third/r', [{ s: 90, down: 'd' }], []],
  ['one lane is dead', 'a b c d0 d1', [{ s: 90, down: 'd0' }], []],
  ['all lanes are dead', 'a b c d0 d1', [{ s: 60, down: 'd0 d1' }], ['remove:d0 in 0']],
  ['only the leader misses a node', FOUR, [{ s: 90, unreached: 'd' }], []],
  ['a node flaps', FOUR, [{ s: 55, down: 'd' }, { s: 0 }, { s: 55, down: 'd' }], ['remove:d in 5']],
  [
    'the leader is elected again',
    FOUR,
    [
      { s: 55, down: 'd' },
      { s: 10, down: 'd', term: 3 },
    ],
    ['remove:d in 50'],
  ],
  [
    'the leader was paused',
    FOUR,
    [
      { s: 55, down: 'd' },
      { s: 10, isPaused: true },
      { s: 10, down: 'd' },
    ],
    ['remove:d in 50'],
  ],
  [
    'the leader was cut off',
    FOUR,
    [
      { s: 55, down: 'd' },
      { s: 1, down: 'b c d' },
      { s: 10, down: 'd' },
    ],
    ['remove:d in 50'],
  ],
  ['another node is damaged', FOUR, [{ s: 90, down: 'd', damaged: 'a' }], [no('remove d:1: a:1')]],
  ['one of three is dead', 'a b c', [{ s: 90, down: 'c' }], [no('remove c:1: a third or more')]],
  [
    'another node restarts meanwhile',
    FOUR,
    [
      { s: 30, down: 'd' },
      { s: 20, down: 'c d' },
      { s: 10, down: 'd' },
    ],
    ['remove:d in 20'],
  ],
  [
    'a rack is away',
    RACKS,
    [{ s: 90, down: 'a b' }],
    [no('remove a:1: rack 1 is away'), no('remove b:1')],
  ],
  [
    'a rack returns slowly',
    RACKS,
    [
      { s: 90, down: 'a b' },
      { s: 10, down: 'b' },
    ],
    ['remove:b in 50'],
  ],
  [
    'the last node of a needed rack is dead',
    RACKS.replace('b/east/1', 'b/east/2'),
    [{ s: 90, down: 'a' }],
    [no('remove a:1: it is the last node of rack 1')],
  ],
  [
    'each node has a rack of its own',
    'a/east/1 b/east/2 c/east/3 d/east/4',
    [{ s: 60, down: 'd' }],
    ['remove:d in 0'],
  ],
  [
    'a datacenter is away',
    SITES,
    [{ s: 90, down: 'h i' }],
    [no('remove h:1: datacenter west is away'), no('remove i:1')],
  ],
  ['half a datacenter is away', SITES, [{ s: 90, down: 'h' }], [no('remove h:1: .* in west')]],
  [
    'an earlier removal is under way',
    SEVEN,
    [{ s: 90, down: 'g', map: RESTORING }],
    [no('remove g:1: the replicas of a removed node')],
  ],
])('autopilot: %s: its decisions', (_, members, periods, expected) => {
  expect(decide(members, periods)).toEqual(expected)
})
