import { renderHotKeys } from '../../output/hot-keys'
import { renderValue, toJson } from '../../output/value'
import { textOrBytes } from '../../shell/parse'
import type { Verb } from '../verb'

export const hotKeys: Verb = {
  name: 'hot-keys',
  summary: 'show the keys with the most requests',
  operands: [],
  options: [],
  examples: ['hot-keys'],
  notes:
    'Shows keys that receive at least 1 % of all requests, on all nodes and in the last 30 to 60 seconds. ' +
    'The numbers are estimated from one request in 128.',
  takesConsistency: false,
  async run({ connect, request, style, print }) {
    const client = await connect()
    const { requests, keys } = await client.hotKeys(request)
    const shown = keys.map(({ key, ...rates }) => ({ ...rates, key: textOrBytes(key) }))
    const text = renderHotKeys(
      requests,
      shown.map((each) => ({ ...each, key: renderValue(each.key) + keyspaceSuffix(each) })),
      style,
    )
    const json = shown.map(({ key, keyspace, keyBytes, reads, writes }) => {
      const rates = { reads: Math.round(reads), writes: Math.round(writes) }
      return { key: toJson(key), ...(keyspace && { keyspace }), keyBytes, ...rates }
    })
    await print(text, { requests: Math.round(requests), keys: json })
    return 'found'
  },
}

function keyspaceSuffix({ keyspace }: { readonly keyspace?: string }): string {
  return keyspace === undefined ? '' : ` in ${keyspace}`
}
