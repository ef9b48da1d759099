import { askJson, byBrowserClock } from '../src/api/ask'

afterEach(() => jest.restoreAllMocks())

const fail = () => Promise.reject(new TypeError('failed'))
const cutOff = async () => ({ ok: true, headers: new Headers(), json: fail })
const TOO_SLOW = 'this node has not answered within 15 s, and may be overloaded'

test.each([
  ['the connection fails', false, fail, 'this node does not answer'],
  ['the time is up', true, fail, TOO_SLOW],
  ['the time is up within the body', true, cutOff, TOO_SLOW],
])('console: requests: %s: the problem says so', async (_, isLate, answer, message) => {
  const deadline = isLate ? AbortSignal.abort() : new AbortController().signal
  jest.spyOn(AbortSignal, 'timeout').mockReturnValue(deadline)
  jest.spyOn(globalThis, 'fetch').mockImplementation(answer as unknown as typeof fetch)
  const problem = await askJson('/v1/items/a', { isWrite: true }).catch((error) => error)
  expect(problem).toMatchObject({ status: 0, message, mayBeApplied: true })
})

test.each([
  ['an hour ahead', { date: 'Thu, 01 Jan 1970 01:00:00 GMT' }, 400_000],
  ['in step', { date: 'Thu, 01 Jan 1970 00:00:00 GMT' }, 4_000_000],
  ['unknown', {}, 4_000_000],
])("ask: an expiry is converted to the browser's clock if the node's is %s", (_, headers, ms) => {
  jest.spyOn(Date, 'now').mockReturnValue(500)
  expect(byBrowserClock(4_000_000, new Response(null, { headers }))).toBe(ms)
})
