import { invalid } from '@cassiopeia/protocol'
import { toJson } from '../../output/value'
import type { Verb, VerbInput } from '../verb'

export const incr: Verb = {
  name: 'incr',
  summary: 'add to a whole number, and print the sum',
  operands: [{ name: 'KEY' }, { name: 'BY', optional: true }],
  options: [
    { name: 'min', value: 'N', summary: 'only if the sum is at least N' },
    { name: 'max', value: 'N', summary: 'only if the sum is at most N' },
    {
      name: 'ttl',
      value: 'DURATION',
      summary: 'time to live of a number that has none yet: 500ms, 60s, 7d',
    },
  ],
  examples: ['incr visits', 'incr stock -3 --min 0', 'incr logins:ada --ttl 1m --max 5'],
  notes:
    'A key without a value counts as 0. Each call is applied once, even if it had to be sent several times. ' +
    'If --min or --max forbids the sum, nothing changes and the exit code is 1.',
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  async run({ connect, input, request, print }) {
    const [key, text = '1'] = input.operands
    const by = Number(text)
    if (String(text).trim() === '' || !Number.isSafeInteger(by))
      throw invalid(
        `BY must be a whole number of up to ${Number.MAX_SAFE_INTEGER}, not ${JSON.stringify(text)}`,
      )
    const terms = {
      min: boundOf(input, 'min'),
      max: boundOf(input, 'max'),
      ttlMs: input.ttlMs(),
    }
    const sum = await (await connect()).increment(key!, by, { ...request, ...terms })
    await print(sum === undefined ? '(not changed)' : String(sum), {
      key: toJson(key),
      value: sum ?? null,
    })
    return sum === undefined ? 'missing' : 'found'
  },
}

/** Parses --min or --max, which may be negative. @throws CassioError CASSIO_INVALID. */
function boundOf(input: VerbInput, name: 'min' | 'max'): number | undefined {
  const text = input.text(name)
  if (text === undefined) return undefined
  const bound = Number(text)
  if (text.trim() !== '' && Number.isSafeInteger(bound)) return bound
  throw invalid(`--${name} must be a whole number, not ${JSON.stringify(text)}`)
}
