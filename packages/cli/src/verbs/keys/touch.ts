import { invalid } from '@cassiopeia/protocol'
import { parseDuration } from '../../output/units'
import { toJson } from '../../output/value'
import type { Verb } from '../verb'
import { NOT_FOUND } from './get'

export const touch: Verb = {
  name: 'touch',
  alias: 'expire',
  summary: 'change the time to live of a key',
  operands: [{ name: 'KEY' }, { name: 'DURATION' }],
  options: [],
  examples: ['touch session:9 30m', 'touch session:9 never'],
  notes:
    'The value does not change. It expires after DURATION from now, such as 500ms, 60s, 1h30m or 7d; ' +
    'with never it does not expire. expire is another name for this verb.',
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  async run({ connect, input, request, print }) {
    const [key, duration] = input.operands
    const ttlMs = parseTtl(String(duration))
    const client = await connect()
    const found = await client.touch(key!, { ...request, ttlMs })
    await print(found ? 'OK' : NOT_FOUND, { key: toJson(key), found })
    return found ? 'found' : 'missing'
  },
}

function parseTtl(text: string): number {
  if (text.toLowerCase() === 'never') return Number.POSITIVE_INFINITY
  try {
    return parseDuration(text)
  } catch (error) {
    throw invalid(`${(error as Error).message}, or never`)
  }
}
