import { PostingQueue } from '../src/plans/select/views/posting-queue'

test("postings of a view: the latest answers count as the read's memory", async () => {
  let held = 0
  const charge = (bytes: number) => {
    held += bytes
  }
  const queue = new PostingQueue([['a', 'z']], false, 1, { charge, keep() {} }, async () => [
    { postings: [['b', 'r'.repeat(5_000)]], isComplete: false },
  ])
  await queue.fetch()
  await queue.fetch()
  expect(held).toBeCloseTo(5_000, -3)
  queue.release()
  expect(held).toBe(0)
})
