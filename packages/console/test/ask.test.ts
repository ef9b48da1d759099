import { askJson } from '../src/api/ask'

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
