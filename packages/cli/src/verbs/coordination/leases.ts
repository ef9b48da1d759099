import { renderTable } from '../../output/table'
import { formatDuration } from '../../output/units'
import { renderMessage } from '../../output/value'
import type { Verb } from '../verb'

const COLUMNS = ['NAME', 'STATE', 'KEYS', 'TTL', 'USER'].map((title) => ({ title }))

export const leases: Verb = {
  name: 'leases',
  summary: 'list the leases, or those whose names have a prefix',
  operands: [{ name: 'PREFIX', optional: true }],
  options: [],
  examples: ['leases', 'leases hosts/'],
  notes: 'It lists the leases whose keys the user may write. An ended one stays for some 10 s.',
  takesConsistency: false,
  takesKeyspace: true,
  async run({ connect, input, request, style, print, note }) {
    const { signal, timeoutMs } = request
    const prefix = String(input.operands[0] ?? '')
    const all = await (await connect()).leases({ prefix, signal, timeoutMs })
    const rows = all.map(({ name, state, keys, ttlMs, user }) =>
      [name, state, String(keys), formatDuration(ttlMs), user].map(renderMessage),
    )
    if (all.length === 0) note('(none)')
    const [titles, ...lines] = renderTable(COLUMNS, rows, style).split('\n')
    for (const [i, lease] of all.entries()) {
      const text = i === 0 ? `${titles}\n${lines[i]}` : lines[i]!
      await print(text, { ...lease, fence: String(lease.fence) })
    }
    return all.length > 0 ? 'found' : 'missing'
  },
}
