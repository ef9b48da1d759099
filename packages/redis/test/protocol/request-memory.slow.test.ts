import { KeyedRandom } from '@cassiopeia/env'
import { deepTest } from '../../../../test/tiers'
import { MemoryPages } from '../../../kv/src/base/common/memory-pages'
import { RequestReader } from '../../src/protocol/request-reader'
import { encodeRequest } from '../resp-client'

const KIB = 1024
const MIB = 1024 * KIB
const LIMITS = { argumentsMax: 100, argumentBytesMax: 16 * MIB, requestBytesMax: 32 * MIB }

/** Drives a reader as a session does. `begin` returns false to hold the current request. */
class Session {
  readonly reader: RequestReader
  isHeld = false
  private at = 0

  constructor(
    pages: MemoryPages,
    private readonly stream: Buffer,
    private readonly begin: (reader: RequestReader) => boolean,
  ) {
    this.reader = new RequestReader(LIMITS, pages)
  }

  get hasMore(): boolean {
    return this.at < this.stream.length
  }

  receive(bytes = 64 * KIB): void {
    const chunk = Buffer.from(this.stream.subarray(this.at, this.at + bytes))
    this.at += bytes
    this.reader.feed(chunk)
    if (!this.isHeld) this.serve()
    this.reader.keep(this.isHeld)
    chunk.fill(0xdb)
  }

  serve(): void {
    while (this.isHeld || this.reader.next()) {
      this.isHeld = !this.begin(this.reader)
      if (this.isHeld) break
    }
    this.reader.settle(this.isHeld)
  }
}

const set = (bytes: number) => encodeRequest(['SET', 'key', Buffer.alloc(bytes)])

function allocatedBy(work: (pages: MemoryPages) => void): number {
  const allocate = jest.spyOn(Buffer, 'allocUnsafeSlow')
  try {
    work(new MemoryPages())
    return allocate.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)
  } finally {
    allocate.mockRestore()
  }
}

describe('request memory', () => {
  test('a pipeline in which a request always waits: earlier requests are freed', () => {
    let tries = 0
    const bytes = allocatedBy((pages) => {
      const stream = Buffer.concat(Array(10_000).fill(set(KIB)))
      const session = new Session(pages, stream, () => ++tries % 2 === 0)
      while (session.hasMore || session.isHeld) {
        if (session.hasMore && session.reader.heldBytes < 16 * KIB) session.receive()
        else session.serve()
      }
    })
    expect(tries).toBe(20_000)
    expect(bytes).toBeLessThan(MIB)
  })

  test('large requests that the budget stops after two chunks: reserve little', () => {
    const bytes = allocatedBy((pages) => {
      for (let i = 0; i < 20; i += 1) {
        const session = new Session(pages, set(MIB), () => true)
        session.receive()
        session.receive()
      }
    })
    expect(bytes).toBe(20 * 128 * KIB)
  })

  test('a large request waits while the next arrives: it is not copied again', () => {
    const bytes = allocatedBy((pages) => {
      const session = new Session(pages, Buffer.concat([set(MIB - KIB), set(MIB)]), () => false)
      while (!session.isHeld) session.receive()
      session.receive()
    })
    expect(bytes).toBeLessThan(1.5 * MIB)
  })

  test('slow small requests between large ones: keep no large page', () => {
    const bytes = allocatedBy((pages) => {
      for (let i = 0; i < 20; i += 1) {
        const large = new Session(pages, set(600 * KIB), () => true)
        while (large.hasMore) large.receive()
        new Session(pages, set(100), () => true).receive(50)
      }
    })
    expect(bytes).toBeLessThan(2 * MIB)
  })

  test('single bytes arrive behind a request that waits: memory grows with their number', () => {
    const bytes = allocatedBy((pages) => {
      const session = new Session(pages, Buffer.concat([set(1), set(16 * KIB)]), () => false)
      while (session.reader.heldBytes < 16 * KIB) session.receive(1)
    })
    expect(bytes).toBeLessThanOrEqual(128 * KIB)
  })

  test('a slow request follows a large one that waits: does not keep its page', () => {
    const bytes = allocatedBy((pages) => {
      const stream = Buffer.concat([set(600 * KIB), set(1).subarray(0, 6)])
      for (let i = 0; i < 20; i += 1) {
        let tries = 0
        const session = new Session(pages, stream, () => ++tries > 1)
        while (session.hasMore) session.receive()
        session.serve()
        expect(session.reader.source.length).toBe(0)
      }
    })
    expect(bytes).toBeLessThan(2 * MIB)
  })

  test('the reader is stopped while a request waits: no request is left to copy', () => {
    const reader = new RequestReader(LIMITS, new MemoryPages())
    reader.feed(Buffer.concat([set(1), set(1)]))
    expect(reader.next()).toBe(true)
    reader.stop()
    // A session that closes while it serves a chunk still calls this.
    reader.keep(true)
    expect([reader.count, reader.bytes, reader.heldBytes]).toEqual([0, 0, 0])
    expect(reader.next()).toBe(false)
  })

  deepTest.each([1, 2])('seed %i: connections share pages: no request changes', (seed) => {
    const random = new KeyedRandom(seed, 'shared pages')
    const pages = new MemoryPages()
    const noise = random.bytes(301 * KIB)
    const size = () => random.below([20, 5 * KIB, 70 * KIB, 300 * KIB][random.below(4)]!)
    const argument = () => noise.subarray(random.below(KIB)).subarray(0, size())
    const queues = Array.from({ length: 6 }, () =>
      Array.from({ length: 60 }, () => encodeRequest([argument(), argument()])),
    )
    const sessions = queues.map(
      (queue) =>
        new Session(pages, Buffer.concat(queue), (reader) => {
          expect(encodeRequest(reader.argumentsAfter(0)).equals(queue[0]!)).toBe(true)
          return random.chance(0.3) && queue.shift() !== undefined
        }),
    )
    while (sessions.some(({ hasMore, isHeld }) => hasMore || isHeld)) {
      const session = sessions[random.below(sessions.length)]!
      if (session.hasMore && random.chance(0.6)) session.receive(1 + random.below(64 * KIB))
      else session.serve()
    }
    expect(queues.flat().length).toBe(0)
  })
})
