import { DiskPace } from '../src/ports/disk-pace'
import { ThreadShare } from '../src/thread-share'

/** Enters the share, and records the names of those that have begun. */
function sharing(poolSize: number) {
  const share = new ThreadShare(() => poolSize)
  const begun: unknown[] = []
  const enter = (name: unknown, cost = 1, isUrgent = false) => {
    const turn = share.enter(cost, isUrgent)
    if (turn === undefined) begun.push(name)
    else void turn.then(() => begun.push(name))
  }
  const leave = async (tookMs: number, nowMs = 0, cost = 1) => {
    share.leave(cost, nowMs - tookMs, nowMs)
    await Promise.resolve()
  }
  return { begun, enter, leave }
}

test.each([
  [1, 1],
  [2, 1],
  [4, 3],
  [64, 48],
  [128, 96],
])('thread share: a pool of %i and a slow disk: %i reads run, in order', async (pool, reads) => {
  const { begun, enter, leave } = sharing(pool)
  for (let i = 0; i < 200; i += 1) enter(i)
  for (let ended = 0; ended < 200; ended += 1) {
    expect(begun.length).toBe(Math.min(200, ended + reads))
    await leave(50)
  }
  expect(begun).toEqual([...Array(200).keys()])
})

test('thread share: a quick disk: more reads run, up to 48, until one is slow', async () => {
  const { begun, enter, leave } = sharing(4)
  for (let i = 0; i < 1_000; i += 1) enter(i)
  for (let i = 0; i < 100; i += 1) await leave(0.1)
  expect(begun.length - 100).toBe(48)
  await leave(50)
  // Hits in the system's cache are quick on a slow disk, too.
  for (let i = 0; i < 99; i += 1) await leave(0.1, 999)
  expect(begun.length - 200).toBe(3)
  await leave(0.1, 1_000)
  expect(begun.length - 201).toBe(4)
})

test('thread share: a large read runs alone, and a hash goes before those that wait', async () => {
  const { begun, enter, leave } = sharing(4)
  const large = ThreadShare.costOf(16 * 2 ** 20)
  enter('large', large)
  enter('first hash', 1, true)
  for (const name of ['a', 'b']) enter(name)
  enter('second hash', 1, true)
  expect(begun).toEqual(['large'])
  await leave(50, 0, large)
  expect(begun).toEqual(['large', 'second hash', 'first hash', 'a'])
})

test('thread share: logins without end: a large read still gets its turn', async () => {
  const { begun, enter, leave } = sharing(4)
  for (let i = 0; i < 2; i += 1) enter('hash', 1, true)
  enter('large', ThreadShare.costOf(2 ** 20))
  for (let i = 0; i < 100 && !begun.includes('large'); i += 1) {
    await leave(50)
    enter('hash', 1, true)
  }
  expect(begun).toEqual(['hash', 'hash', 'hash', 'large'])
})

describe('disk pace', () => {
  test('disk pace: a thread has waited for the disk: slow until 1,000 reads were quick', () => {
    let diskReads = 3
    const pace = new DiskPace(() => diskReads)
    diskReads += 1
    pace.noteThreadRead(50, 49)
    for (let i = 0; i < 999; i += 1) pace.noteThreadRead(0.1, 0)
    // The system does not count reads of some file systems.
    pace.noteThreadRead(50, 49)
    for (let i = 0; i < 999; i += 1) pace.noteThreadRead(0.1, 0)
    expect(pace.isSlow).toBe(true)
    pace.noteThreadRead(0.1, 0)
    expect(pace.isSlow).toBe(false)
  })

  test.each([
    [8, false],
    [50, true],
  ])('disk pace: a busy loop gets results after %i ms: stays slow: %s', (tookMs, isSlow) => {
    let diskReads = 0
    const pace = new DiskPace(() => diskReads++)
    pace.noteSlowRead()
    for (let i = 0; i < 1_000; i += 1) pace.noteThreadRead(tookMs, 0)
    expect(pace.isSlow).toBe(isSlow)
  })

  test('disk pace: a busy processor or event loop: is no slow disk', () => {
    let diskReads = 0
    const pace = new DiskPace(() => diskReads)
    pace.noteThreadRead(50, 49)
    diskReads += 1
    pace.noteThreadRead(50, 0)
    expect(pace.isSlow).toBe(false)
  })
})
