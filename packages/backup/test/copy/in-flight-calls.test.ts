import { RetryPolicy } from '@cassiopeia/env'
import { InFlightCalls } from '../../src/copy/in-flight-calls'

const BYTES = 128 * 1024
const turn = () => new Promise(setImmediate)

function rig() {
  let [nowMs, number] = [0, 0]
  const clock = { nowMs: () => nowMs, pause: async () => {} }
  const calls = new InFlightCalls(new RetryPolicy(clock, (error) => error === 'transient'))
  const sent: ((error?: string) => void)[] = []
  const call = () =>
    new Promise<void>((resolve, reject) =>
      sent.push((error) => (error ? reject(error) : resolve())),
    )
  /** Starts all calls that may start, and answers them after `ms`. @returns their number. */
  async function round(ms: number, error?: string) {
    while (calls.mayStart('')) calls.start(String(++number), number, BYTES, call)
    nowMs += ms
    const answers = sent.splice(0)
    for (const answer of answers) answer(error)
    await turn()
    return answers.length
  }
  return { calls, sent, round }
}

test('in-flight calls: quick answers: their number doubles up to the limit of memory', async () => {
  const { round } = rig()
  for (const count of [2, 4, 8, 16, 32, 64, 64]) expect(await round(0)).toBe(count)
})

test('in-flight calls: all time out: few are repeated at a time, and all end', async () => {
  const { calls, sent, round } = rig()
  for (let i = 0; i < 5; i += 1) await round(0)
  expect(await round(10_000, 'transient')).toBe(64)
  expect(sent).toHaveLength(3)
  for (; sent.length > 0; await turn()) sent.shift()!()
  expect(calls.doneUpTo).toBe(126)
})

test('in-flight calls: one fails for good: the waiting repeats are not sent', async () => {
  const { calls, sent, round } = rig()
  for (let i = 0; i < 5; i += 1) await round(0)
  await round(10_000, 'transient')
  sent.shift()!('final')
  await expect(calls.settled()).rejects.toBe('final')
  await round(0)
  expect(sent).toEqual([])
})

test('in-flight calls: the first failure follows minutes of success: it is retried', async () => {
  const { sent, round } = rig()
  await round(120_000)
  expect(await round(0, 'transient')).toBe(sent.length)
})
