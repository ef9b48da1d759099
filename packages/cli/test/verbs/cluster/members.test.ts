import { CassioError, type MembersAnswer, type MembersParams } from '@cassiopeia/protocol'
import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb } from '../../../src/verbs/run'
import { FakeClient } from '../../fake-client'
import { load, member, nodeStatus } from '../../samples'

const GIB = 2 ** 30

function bytes(now: number, then: number) {
  return { now, then, in: Math.max(0, then - now), out: Math.max(0, now - then) }
}

function planned(epoch: number, incoming = 12 * GIB): MembersAnswer {
  const { id, address } = member(3)
  const leaver = {
    id: member(0).id,
    address: member(0).address,
    ...bytes(12 * GIB, 0),
    freeThen: null,
    isMember: false,
  }
  const joiner = { id, address, ...bytes(0, incoming), freeThen: 188 * GIB, isMember: true }
  const members = [leaver, joiner]
  const plan = { members, replicas: 3_072, leastReplicas: 3_072, bytes: incoming, seconds: 240 }
  return { epoch, plan, move: null }
}

function moving(done: number) {
  const waiting = [{ node: '127.0.0.1:9002', replicas: 12, reason: 'it is down' }]
  return { total: 3_072, done, bytesPerSecond: 48 * 2 ** 20, secondsLeft: 180, waiting }
}

/** A cluster that moves in three steps. */
function serve(asked: MembersParams[], others: (params: MembersParams) => void = () => {}) {
  let looks = 0
  return (params: MembersParams): MembersAnswer => {
    asked.push(params)
    others(params)
    if (params.action === 'plan') return planned(41)
    if (params.action !== 'progress') return { epoch: 42, move: moving(0) }
    looks += 1
    // The first node that is asked has not heard of it yet.
    if (looks === 1) return { epoch: 41, move: null }
    return { epoch: 43, move: looks === 2 ? moving(1_210) : null }
  }
}

interface Run {
  readonly client?: FakeClient
  readonly answers?: string[]
  readonly stop?: AbortController
  readonly onProgress?: (text: string) => void
}

async function run(line: string, { client, answers, stop, onProgress }: Run = {}) {
  const [first, ...words] = splitWords(line)
  const notes: string[] = []
  const shown: string[] = []
  const questions: string[] = []
  let text = ''
  const host = {
    client: client ?? new FakeClient(),
    connected: Promise.resolve(),
    style: plainStyle,
    progress: {
      show: (progress: string) => {
        shown.push(progress)
        onProgress?.(progress)
      },
      clear: () => {},
    },
    note: (note: string) => notes.push(note),
    readFile: async () => Buffer.alloc(0),
    write: async (bytes: string | Buffer) => {
      text += bytes
    },
    ...(answers && {
      ask: async (question: string) => {
        questions.push(question)
        return answers.shift()!
      },
    }),
  }
  const signal = (stop ?? new AbortController()).signal
  const outcome = await Promise.resolve()
    .then(() => runVerb(parseArguments(findVerb(String(first!.value))!, words), host, signal))
    .catch((error) => error)
  return { outcome, text, notes, shown, questions }
}

describe('verbs: members', () => {
  test('--select: lists the matching members with their labels, and changes nothing', async () => {
    const client = new FakeClient()
    const labels = { disk: 'ssd' }
    const members = [member(0), member(1, { labels }), member(2, { labels, state: 'unknown' })]
    client.seen = nodeStatus({ members })
    const { text } = await run('members --select disk=ssd --select state=alive', { client })
    expect(text.trim()).toMatch(/^ADDRESS.*LABELS\n127.0.0.1:9001 .* disk=ssd$/)
    expect((await run('members --select gpu', { client })).outcome).toBe('missing')
    const { outcome } = await run('members --select disk=ssd --drain west --yes', { client })
    expect(outcome.message).toContain('only lists')
  })

  test('automatic changes: shown with their times or obstacles, instead of advice', async () => {
    const client = new FakeClient()
    client.seen = nodeStatus({
      members: [member(0), member(1, { role: 'joined' })],
      removeDeadAfterMs: 1_800_000,
      automaticChanges: [
        { action: 'add', nodes: [member(1).address], inMs: 4_200 },
        { action: 'remove', nodes: ['a:1'], inMs: null, obstacle: 'rack r is away' },
      ],
    })
    const { text, notes } = await run('members', { client })
    expect(text.trim().split('\n').slice(-3)).toEqual([
      'dead nodes are removed after 30m',
      'will add 127.0.0.1:9001 in 5s',
      'cannot remove a:1 automatically: rack r is away',
    ])
    expect(notes).toEqual([])
  })

  test('without options: lists the members, their data and any running move', async () => {
    const client = new FakeClient()
    const joined = { role: 'joined', partitions: 0, load: load({ freeBytes: GIB }) } as const
    client.seen = nodeStatus({ members: [member(0, { isVoter: true }), member(1, joined)] })
    const { text, notes } = await run('members', { client })
    expect(text.split('\n').map((line) => line.trim().split(/ {2,}/))).toEqual([
      ['ADDRESS', 'ID', 'ROLE', 'STATE', 'VOTES', 'SHARE', 'DATA', 'FREE'],
      ['127.0.0.1:9000', '00000000', 'normal', 'alive', 'yes', '100.0%', '1.5 KiB', '-'],
      ['127.0.0.1:9001', '00000001', 'joined', 'alive', '-', '0.0%', '1.5 KiB', '1 GiB'],
      [''],
    ])
    expect(notes).toEqual([
      'nodes without data: move some to them with: cassio members --add 127.0.0.1:9001',
    ])
    const again = member(2, { ...joined, address: member(1).address })
    client.seen = nodeStatus({ members: [member(0), member(1, joined), again] })
    // Its disk was lost in between: one node, one address.
    expect((await run('members', { client })).notes).toEqual([
      'nodes without data: move some to them with: cassio members --add 127.0.0.1:9001',
    ])
    const zoned = (datacenter: string) => [
      member(0),
      member(2, { datacenter }),
      member(1, { ...joined, datacenter: 'c' }),
    ]
    client.seen = nodeStatus({ members: zoned(member(0).datacenter) })
    expect((await run('members', { client })).notes[0]).toContain('--add c --rf c=1')
    client.seen = nodeStatus({ members: zoned('b') })
    expect((await run('members', { client })).notes[0]).toContain('--add 127.0.0.1:9001')
    const wiped = member(4, { role: 'joined', address: member(0).address })
    client.seen = nodeStatus({ members: [member(0, { state: 'suspected' }), wiped] })
    expect((await run('members', { client })).notes).toEqual([
      '127.0.0.1:9000 has returned without its data; copy the data to it with: ' +
        'cassio members --replace 00000000=127.0.0.1:9000',
    ])
    client.seen = nodeStatus({ replicationFactor: 1 })
    expect((await run('members', { client })).notes).toEqual([
      'each key is on only one node; store it on 3 with: cassio members --rf 3',
    ])
    client.seen = nodeStatus({ move: moving(1_210) })
    expect((await run('members', { client })).text).toContain(
      '\n\nmoving: 1,210 of 3,072 replicas, 48 MiB/s, 3m left, 12 wait for 127.0.0.1:9002: it is down\n',
    )
  })

  test('without options: SHARE is the part of all keys that a node holds', async () => {
    const client = new FakeClient()
    const members = [member(0), member(1), member(2, { partitions: 3_072 })]
    client.seen = nodeStatus({ members })
    const { text } = await run('members', { client })
    expect(text.match(/[\d.]+%/g)).toEqual(['100.0%', '100.0%', '75.0%'])
  })

  test('without options, nodes are too busy to answer in time: are asked again', async () => {
    const client = new FakeClient()
    client.seen = nodeStatus()
    const status = jest.spyOn(client, 'status')
    status.mockRejectedValueOnce(new CassioError('CASSIO_TIMEOUT', 'no answer'))
    expect((await run('members', { client })).outcome).toBe('found')
    expect(status).toHaveBeenCalledTimes(2)
  })

  test('a change: shows the plan, asks for confirmation, then shows progress', async () => {
    const client = new FakeClient()
    const asked: MembersParams[] = []
    client.onMembers = serve(asked)
    const line = 'members --add 127.0.0.1:9003 --drain 127.0.0.1:9000'
    const { text, shown, questions, outcome } = await run(line, { client, answers: ['y'] })
    expect(outcome).toBe('found')
    expect(text.split('\n').map((each) => each.trim().split(/ {2,}/))).toEqual([
      ['NODE', 'NOW', 'THEN', 'MOVES', 'FREE THEN'],
      ['127.0.0.1:9000', '12 GiB', 'leaves', '12 GiB out', '-'],
      ['127.0.0.1:9003', '-', '12 GiB', '12 GiB in', '188 GiB'],
      ['12 GiB move, the least possible, in 4m or more. Every key stays readable and writable.'],
      ['all data is in place'],
      [''],
    ])
    expect(questions).toEqual(['Make this change? [y/N] '])
    expect(shown).toEqual([
      '[#########---------------]  39%  1,210 of 3,072 replicas  48 MiB/s  3m left  ' +
        '12 wait for 127.0.0.1:9002: it is down',
    ])
    const change = { add: ['127.0.0.1:9003'], drain: ['127.0.0.1:9000'] }
    expect(asked.slice(0, 2)).toEqual([
      { action: 'plan', change },
      { action: 'change', change, epoch: 41 },
    ])
  })

  test('after --recover: says what is missing, and what a change would lose', async () => {
    const client = new FakeClient()
    const problem = { node: '', sinceMs: 0, message: 'no key can be read', advice: 'go on' }
    const problems = [
      { ...problem, kind: 'no-quorum' },
      { ...problem, kind: 'versions', message: 'is for status' },
    ] as const
    client.seen = nodeStatus({ problems })
    const { text } = await run('members', { client })
    expect(text).toMatch(/^! no key can be read\n {2}go on\n\nADDRESS/)
    expect(text).not.toContain('is for status')
    const { plan, ...answer } = planned(41)
    client.onMembers = () => ({ ...answer, plan: { ...plan!, lost: '9% of the keys are lost' } })
    const change = await run('members --rf 2 --accept-loss --plan', { client })
    expect(change.text).toMatch(/ in 4m or more\. But 9% of the keys are lost\.\n$/)
  })

  test('several options together: make one change', async () => {
    const client = new FakeClient()
    const asked: MembersParams[] = []
    client.onMembers = serve(asked)
    const line =
      'members --add a:1 b:1,c:1 --add d:1 --remove 7f3a --replace e:1=f:1 --weight a:1=2 b:1=3 ' +
      '--rf 5 --accept-loss --plan'
    expect((await run(line, { client })).outcome).toBe('found')
    const change = {
      add: ['a:1', 'b:1', 'c:1', 'd:1'],
      remove: ['7f3a'],
      replace: [{ old: 'e:1', by: 'f:1' }],
      weights: [
        { node: 'a:1', weight: 2 },
        { node: 'b:1', weight: 3 },
      ],
      replicationFactor: 5,
      acceptLoss: true,
    }
    expect(asked).toEqual([{ action: 'plan', change }])
  })

  test.each(['', 'no', 'n'])('%j: changes nothing, and exits with 1', async (said) => {
    const client = new FakeClient()
    const asked: MembersParams[] = []
    client.onMembers = serve(asked)
    const { outcome, text } = await run('members --rf 2', { client, answers: [said] })
    expect([outcome, text.split('\n').at(-2)]).toEqual(['missing', 'nothing was changed'])
    expect(asked).toHaveLength(1)
  })

  test('--yes --json: does not ask, and prints lines of JSON', async () => {
    const client = new FakeClient()
    client.onMembers = serve([])
    const { outcome, text } = await run('members --rf 2 --yes --json', { client })
    const lines = text.trim().split('\n')
    expect([outcome, ...lines.map((line) => JSON.parse(line))]).toEqual([
      'found',
      planned(41),
      { epoch: 42, move: null },
    ])
  })

  test('a plan that moves more than the minimum: says why', async () => {
    const client = new FakeClient()
    const { plan, ...answer } = planned(41)
    client.onMembers = () => ({ ...answer, plan: { ...plan!, leastReplicas: 0 } })
    const { text } = await run('members --rf 2 --plan', { client })
    expect(text).toContain(' move, to spread it evenly, in 4m or more.')
  })

  test('the map has changed since the plan: continues if the plan is the same, else asks again', async () => {
    const client = new FakeClient()
    const asked: MembersParams[] = []
    let [epoch, incoming] = [41, 12 * GIB]
    client.onMembers = (params) => {
      asked.push(params)
      if (params.action === 'plan') return planned(epoch, incoming)
      if (params.action === 'progress') return { epoch, move: null }
      if (params.epoch === 44) return { epoch: 45, move: null }
      epoch += 1
      if (epoch === 43) incoming *= 2
      throw new CassioError('CASSIO_STALE_MAP', `made at epoch ${params.epoch}`)
    }
    epoch = 41
    const stop = new AbortController()
    const { questions, outcome, notes } = await run('members --rf 2', {
      client,
      answers: ['yes', 'n'],
      stop,
    })
    expect(asked.map(({ action, epoch }) => [action, epoch])).toEqual([
      ['plan', undefined],
      ['change', 41],
      ['plan', undefined],
      ['change', 42],
      ['plan', undefined],
      ['plan', undefined],
    ])
    expect([questions.length, outcome, notes]).toEqual([
      2,
      'missing',
      ['The members have changed since. The new plan is:'],
    ])
  })

  test('the map has changed, and the same change would lose more: asks again', async () => {
    const client = new FakeClient()
    let [epoch, lost] = [41, 'all keys of keyspace a are lost']
    client.onMembers = ({ action }) => {
      const answer = planned(epoch, GIB)
      if (action === 'plan') return { ...answer, plan: { ...answer.plan!, lost } }
      if (epoch === 42) return { epoch, move: null }
      ;[epoch, lost] = [42, 'all keys of keyspaces a, b are lost']
      throw new CassioError('CASSIO_STALE_MAP', 'a keyspace was created')
    }
    const answers = ['yes', 'n']
    expect((await run('members --lost east', { client, answers })).outcome).toBe('missing')
  })

  test('the leader cannot tell whether the change was made: it is not sent again', async () => {
    const client = new FakeClient()
    let changes = 0
    client.onMembers = ({ action }) => {
      if (action === 'plan') return planned(41 + changes)
      changes += 1
      throw new CassioError('CASSIO_STALE_MAP', 'stale', { applied: 'unknown', isFinal: true })
    }
    const { outcome } = await run('members --rf 2', { client, answers: ['yes'] })
    expect(outcome).toMatchObject({ applied: 'unknown', advice: expect.stringContaining('begun') })
    expect(changes).toBe(1)
  })

  test('Ctrl-C while data moves: says that the move continues', async () => {
    const client = new FakeClient()
    client.onMembers = serve([])
    const stop = new AbortController()
    const onProgress = () => stop.abort()
    const { outcome, notes } = await run('members --cancel', { client, stop, onProgress })
    expect(outcome).toMatchObject({ code: 'CASSIO_ABORTED' })
    expect(notes).toEqual([
      'cancelled: data that has moved is moved back',
      'the move continues; see its progress with: cassio members',
    ])
  })

  test('nodes are briefly unreachable: retries; a refusal is shown unchanged', async () => {
    const client = new FakeClient()
    let failures = 0
    client.onMembers = serve([], ({ action }) => {
      if (action !== 'progress' || failures === 2) return
      failures += 1
      throw new CassioError('CASSIO_CONNECTION', 'refused')
    })
    expect((await run('members --rf 2 --yes', { client })).outcome).toBe('found')
    const refusal = new CassioError('CASSIO_REFUSED', 'RF 3 needs 3 nodes, 2 would be left')
    client.onMembers = () => {
      throw refusal
    }
    expect((await run('members --drain a:1 --yes', { client })).outcome).toBe(refusal)
  })

  test('while the voters elect a leader: waits for it', async () => {
    const client = new FakeClient()
    let failures = 0
    client.onMembers = serve([], ({ action }) => {
      if (action === 'progress' || failures === 2) return
      failures += 1
      throw new CassioError('CASSIO_UNAVAILABLE', 'the voters are electing who leads them')
    })
    expect((await run('members --rf 2 --yes', { client })).outcome).toBe('found')
  })

  test.each(['CASSIO_TIMEOUT', 'CASSIO_CLOSED'] as const)(
    'the answer to a change is lost, %s: it is resent as a repeat, and followed',
    async (code) => {
      const client = new FakeClient()
      const asked: MembersParams[] = []
      client.onMembers = serve(asked, ({ action, isRepeat }) => {
        const applied = 'unknown'
        if (action === 'progress' || isRepeat) return
        // To look changes nothing, so it is just asked again.
        if (asked.length === 1) throw new CassioError('CASSIO_TIMEOUT', 'a busy cluster')
        if (action === 'change') throw new CassioError(code, 'silence', { applied })
      })
      const { outcome, text } = await run('members --rf 2 --yes', { client })
      expect([outcome, text.trim().split('\n').at(-1)]).toEqual(['found', 'all data is in place'])
      const change = { replicationFactor: 2 }
      expect(asked.slice(0, 4)).toEqual([
        { action: 'plan', change },
        { action: 'plan', change },
        { action: 'change', change, epoch: 41 },
        { action: 'change', change, epoch: 41, isRepeat: true },
      ])
    },
  )

  test('the answer to a change never comes: says that it may have begun', async () => {
    const client = new FakeClient()
    client.onMembers = serve([], ({ action }) => {
      const applied = 'unknown'
      if (action === 'change') throw new CassioError('CASSIO_TIMEOUT', 'silence', { applied })
    })
    const { outcome } = await run('members --rf 2 --yes --timeout-ms 100', { client })
    const advice = 'The change may have begun. Check with: cassio members'
    expect(outcome).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown', advice })
  })

  test.each([
    ['--rf 2', /asks for confirmation, but there is no terminal/],
    ['--rf 0 --plan', /--rf must be a whole number from 1/],
    ['--plan', /give one, such as --add/],
    ['--cancel --rf 2', /--cancel cannot be combined/],
    ['--accept-loss', /needs --remove/],
    ['--add ,', /--add names no node/],
    ['--replace a:1 --plan', /--replace: expected OLD=NEW, not "a:1"/],
    ['--weight a:1=much --plan', /--weight: expected a whole number from 1 for a:1/],
    ['10.0.0.1:9000', /members takes nothing/],
    ['--rf east=3,west --plan', /--rf: "east=3,west" is not a list like east=3,west=3/],
    ['--home , --plan', /--home names no datacenter/],
    ['--place a:1=west/ --plan', /--place: expected NODE=DATACENTER\/RACK/],
  ])('%s: is refused', async (words, message) => {
    const { outcome } = await run(`members ${words}`)
    expect(outcome).toMatchObject({ code: 'CASSIO_INVALID' })
    expect(outcome.message).toMatch(message)
  })

  test('datacenters: the options become one change, and the plan says what slows down', async () => {
    const client = new FakeClient()
    const asked: MembersParams[] = []
    const west = { datacenter: 'west', factor: 3, isHome: true, bytes: GIB, remoteBytes: GIB }
    const slower = ['QUORUM', 'ALL'].map((level) => ({
      datacenter: 'east',
      level,
      nowMs: 0.3,
      thenMs: 80,
    }))
    client.onMembers = (params) => {
      asked.push(params)
      return { ...planned(1), plan: { ...planned(1).plan!, datacenters: [west], slower } }
    }
    const options = '--add west --rf west=3,east=0 --home west --lost north --place a:1=west/a'
    const { text } = await run(`members ${options} --plan`, { client })
    expect(asked[0]!.change).toEqual({
      add: ['west'],
      factors: { west: 3, east: 0 },
      home: ['west'],
      lost: ['north'],
      place: [{ node: 'a:1', datacenter: 'west', rack: 'a' }],
    })
    expect(text.trim().split('\n').slice(-2)).toEqual([
      'Replicas then: 3 in west (home). Between datacenters: 1 GiB to west.',
      'Slower in east, from 0.3ms to 80ms: QUORUM, ALL.',
    ])
  })

  test('a host without a port: means its only member', async () => {
    const client = new FakeClient()
    client.seen = nodeStatus()
    const map = { members: [{ address: '10.0.0.1:9000' }, { address: 'B:9000' }] }
    client.clusterMap = () => map as never
    const asked: MembersParams[] = []
    client.onMembers = serve(asked)
    await run('members --drain 10.0.0.1 --replace b=c:1 --plan', { client })
    const replace = [{ old: 'B:9000', by: 'c:1' }]
    expect(asked[0]!.change).toEqual({ drain: ['10.0.0.1:9000'], replace })
  })
})
