import { KeyedRandom, Simulation, sleep } from '@cassiopeia/env'
import {
  type ChangesCursor,
  cellValue,
  type PollAnswer,
  type PollParams,
  unpackCells,
  WriteMode,
} from '@cassiopeia/protocol'
import { replayCommand, seeds } from '../../../../../test/seed'
import { replace } from '../../../../../test/sim/planted/planted-bug'
import { LoopTime } from '../../../src/base/transport/loop-time'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { ChangeJournal } from '../../../src/replication/watch/change-journal'
import { ExpiryFeed } from '../../../src/replication/watch/expiry-feed'
import { PollServer } from '../../../src/replication/watch/poll-server'
import { type FeedAnswer, SharedPoll } from '../../../src/replication/watch/shared-poll'
import { cellOf } from '../../node/wire-client'

const sink = { onWritten() {}, onWriteFailed() {} }

/** A follower and a member, without nodes around them. */
class Pair {
  readonly simulation = new Simulation({ seed: 'shared poll' })
  readonly ports = this.simulation.process('node').ports
  readonly journal = new ChangeJournal(
    this.ports.timers,
    new LoopTime(this.ports.clock),
    this.ports.random,
  )
  readonly nowMs = (): number => this.ports.clock.monotonicMs()
  readonly polls: PollParams[] = []
  /** The times of the writes to each key. The value of a write is its index. */
  readonly written = new Map<string, number[]>()
  /** The fate of an answer on its way. Answers may overtake each other. */
  carry = (answer: PollAnswer) => sleep(this.ports.timers, 1).then(() => answer)
  private readonly server: PollServer
  private poll: SharedPoll | undefined

  constructor(bytesMax = 1024 * 1024) {
    const ports = {
      timers: this.ports.timers,
      nowMs: this.nowMs,
      wallMs: () => 0,
      epochs: () => ({ epoch: 1 }),
    }
    this.server = new PollServer(this.journal, bytesMax, ports)
  }

  ask(key: string, from: ChangesCursor | undefined, waitMs: number): Promise<FeedAnswer> {
    const names = { follower: 'a', session: `${this.polls.length}` }
    this.poll ??= new SharedPoll(names, {
      timers: this.ports.timers,
      nowMs: this.nowMs,
      send: async (poll) => {
        this.polls.push(poll)
        await sleep(this.ports.timers, 1)
        return this.carry(await this.server.answer(poll))
      },
      onEnded: () => {
        this.poll = undefined
      },
    })
    return this.poll.ask({ filter: { key: Buffer.from(key) }, waitMs, ...(from && { from }) })
  }

  write(key: string): void {
    const times = this.written.get(key) ?? []
    const cell = cellOf(key, `${times.length}`, `${times.length + 1}-0-0000000000000001`)
    this.written.set(key, [...times, this.nowMs()])
    this.journal.noting(WriteMode.write, cell, 0, sink).onWritten(0, undefined, 0)
  }

  /** Asks for a key's changes for ever. @returns the values so far. */
  follow(key: string): string[] {
    const values: string[] = []
    void (async () => {
      let { next } = await this.ask(key, undefined, 0)
      for (;;) {
        const answer = await this.ask(key, next, 2_000)
        values.push(...unpackCells(answer.cells).map((cell) => `${cellValue(cell, 0)}`))
        next = answer.next
      }
    })()
    return values
  }
}

/** Feeds with all kinds of waits and pauses, while answers are full, late and lost. */
async function faultsOfRun(seed: number): Promise<string[]> {
  const random = new KeyedRandom(seed, 'shared poll')
  const pair = new Pair(1 + random.below(100))
  const { timers } = pair.ports
  pair.carry = async (answer) => {
    await sleep(timers, random.below(30))
    if (random.chance(0.02)) throw new Error('lost')
    return answer
  }
  const keys = ['a', 'b', 'c', 'd', 'a', 'b']
  const begun = await pair.simulation.run(
    Promise.all(keys.map((key) => pair.journal.answer({ filter: { key: Buffer.from(key) } }))),
  )
  const faults: string[] = []
  const counts = keys.map(() => 0)
  keys.forEach(async (key, feed) => {
    for (let from = begun[feed]!.next; ; ) {
      if (random.chance(0.1)) await sleep(timers, random.below(300))
      const answer = await pair.ask(key, from, [0, 50, 2_000][random.below(3)]!).catch(() => {})
      if (answer === undefined) continue
      for (const cell of unpackCells(answer.cells)) {
        if (`${cellValue(cell, 0)}` !== `${counts[feed]}`) faults.push(`${key}: out of order`)
        counts[feed]! += 1
      }
      const missed = pair.written.get(key)?.[counts[feed]!] ?? Number.POSITIVE_INFINITY
      if (missed < answer.askedMs! + answer.waitedMs!) faults.push(`${key}: a false proof`)
      from = answer.next
    }
  })
  for (let i = 0; i < 300; i += 1) {
    for (const key of new Set(keys)) if (random.chance(0.3)) pair.write(key)
    await pair.simulation.advance(random.below(40))
  }
  await pair.simulation.advance(3_000)
  const behind = keys.filter((key, feed) => counts[feed] !== pair.written.get(key)!.length)
  return [...new Set(faults), ...behind.map((key) => `${key}: changes are missing`)]
}

describe('shared poll', () => {
  test('shared poll: 1,000 idle feeds that began at different times: one empty poll at a time', async () => {
    const pair = new Pair()
    const feeds: string[][] = []
    for (let i = 0; i < 1_000; i += 1) {
      feeds.push(pair.follow(`key ${i}`))
      if (i % 100 === 0) await pair.simulation.advance(170)
    }
    await pair.simulation.advance(10_000)
    pair.polls.length = 0
    await pair.simulation.advance(10_000)
    expect(pair.polls.map(({ questions }) => questions)).toEqual([[], [], [], [], []])

    pair.polls.length = 0
    pair.write('key 7')
    await pair.simulation.advance(5)
    expect(feeds.flat()).toEqual(['0'])
    expect(pair.polls.map(({ questions }) => questions.length)).toEqual([1])
  })

  test('shared poll: one feed stops asking: the others go on, and its journal ends in time', async () => {
    const pair = new Pair()
    const quick = pair.follow('quick')
    const { next } = await pair.simulation.run(pair.ask('slow', undefined, 0))
    await pair.simulation.run(pair.ask('slow', next, 50))
    for (const key of ['slow', 'quick', 'slow', 'quick']) pair.write(key)
    await pair.simulation.advance(10)
    expect(quick).toEqual(['0', '1'])
    expect((await pair.simulation.run(pair.ask('slow', next, 0))).marks).toHaveLength(2)

    await pair.simulation.advance(100_000)
    pair.write('quick')
    expect((await pair.simulation.run(pair.ask('slow', next, 0))).isCutOff).toBe(true)
    expect(quick).toHaveLength(3)
  })

  test('shared poll: the journal of a standing question ends: the feed learns of the loss', async () => {
    const pair = new Pair()
    const { next } = await pair.simulation.run(pair.ask('k', undefined, 0))
    const answer = pair.ask('k', next, 2_000)
    await pair.simulation.advance(10)
    pair.journal.forgetFilters(() => true)
    expect((await pair.simulation.run(answer)).isCutOff).toBe(true)
  })

  test('shared poll: an urgent feed is served before its poll can leave: none is sent', async () => {
    const pair = new Pair()
    const { next } = await pair.simulation.run(pair.ask('k', undefined, 0))
    pair.carry = (answer) => sleep(pair.ports.timers, 100).then(() => answer)
    pair.polls.length = 0
    pair.write('k')
    const answers: Promise<FeedAnswer>[] = []
    for (let feed = 0; feed < 5; feed += 1) {
      answers.push(pair.ask('k', next, 0))
      await pair.simulation.advance(10)
    }
    await pair.simulation.advance(1_000)
    expect((await Promise.all(answers)).map(({ marks }) => marks.length)).toEqual([1, 1, 1, 1, 1])
    expect(pair.polls).toHaveLength(4)
  })

  test('shared poll: it fails under a feed of expiries: that goes on from its cursor', async () => {
    const pair = new Pair()
    const expired: string[] = []
    const view = () => ({ everyone: [0] }) as unknown as ClusterView
    const feed = new ExpiryFeed(
      {
        timers: pair.ports.timers,
        view,
        ask: (_, { from, waitMs }) => pair.ask('k', from, waitMs),
        read: async () => cellOf('k', '0', '1-0-0000000000000001'),
        onGap() {},
      },
      (key) => expired.push(`${key}`),
    )
    await pair.simulation.run(feed.started)
    const { carry } = pair
    pair.carry = () => Promise.reject(new Error('lost'))
    pair.write('k')
    await pair.simulation.advance(100)
    pair.carry = carry
    await pair.simulation.advance(3_000)
    expect(expired).toEqual(['k'])
  })

  test('shared poll: answers are full, late and lost: each feed gets its changes, and true proofs', async () => {
    for (const seed of seeds(4)) {
      expect([replayCommand(seed), await faultsOfRun(seed)]).toEqual([replayCommand(seed), []])
    }
  })

  test.each<[string, () => () => void]>([
    [
      'a question that did not fit counts as one without changes',
      () => replace(SharedPoll, 'onReturned', () => () => {}),
    ],
    [
      'answers are handled as they come',
      () =>
        replace(
          SharedPoll,
          'poll',
          (poll) =>
            function (this: { handled: unknown }) {
              this.handled = undefined
              poll.call(this)
            },
        ),
    ],
    [
      'an answer proves the time of its arrival',
      () =>
        replace(
          SharedPoll,
          'onAnswer',
          (onAnswer) =>
            function (this: unknown, number, _, answer) {
              onAnswer.call(this, number, Number.POSITIVE_INFINITY, answer)
            },
        ),
    ],
  ])('shared poll: planted bug: %s: found', async (_, plant) => {
    const takeOut = plant()
    try {
      expect(await faultsOfRun(1)).not.toEqual([])
    } finally {
      takeOut()
    }
  })
})
