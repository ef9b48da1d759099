import { renderExplanation } from '../../output/explain'
import { renderValue, toJson } from '../../output/value'
import type { Verb } from '../verb'

export const explain: Verb = {
  name: 'explain',
  summary: 'show what each replica holds for a key, and why one version wins',
  operands: [{ name: 'KEY' }],
  options: [],
  examples: ['explain ryan'],
  notes:
    'Asks every replica, and repairs nothing. VERDICT is newest, stale (the replica lacks ' +
    'the newest version) or silent (no answer in time). PROVEN UP TO is the time up to which the replica ' +
    'knows that all replicas agree: tombstones from before that time may be purged. For a deleted ' +
    'key it also says whether its tombstone may be purged, and if not, which nodes prevent that.',
  takesConsistency: false,
  takesKeyspace: true,
  async run({ connect, input, request, style, print }) {
    const key = input.operands[0]!
    const client = await connect()
    const explanation = await client.explain(key, request)
    const text = renderExplanation(renderValue(key), explanation, style)
    await print(text, { key: toJson(key), ...(toJson(explanation) as object) })
    return explanation.outcome === 'value' ? 'found' : 'missing'
  },
}
