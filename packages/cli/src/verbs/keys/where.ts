import { renderValue, toJson } from '../../output/value'
import { renderLocation } from '../../output/where'
import type { Verb } from '../verb'

export const where: Verb = {
  name: 'where',
  summary: 'show where a key belongs, from its hash to its replicas',
  operands: [{ name: 'KEY' }],
  options: [],
  examples: ['where ryan'],
  notes: 'The answer is computed from the cluster map, so the key need not exist.',
  takesConsistency: false,
  takesKeyspace: true,
  async run({ connect, input, style, print }) {
    const key = input.operands[0]!
    const client = await connect()
    const location = client.where(key)
    const text = renderLocation(renderValue(key), location, style)
    await print(text, { key: toJson(key), ...(toJson(location) as object) })
    return 'found'
  },
}
