import type { HotKey } from '@cassiopeia/protocol'
import type { Style } from './style'
import { renderTable } from './table'

/** Lists the keys that get a large share of all requests. Each `key` is already formatted. */
export function renderHotKeys(
  requests: number,
  keys: readonly (Omit<HotKey, 'key'> & { readonly key: string })[],
  style: Style,
): string {
  const all = `${Math.round(requests)} requests per second`
  if (keys.length === 0) {
    return `no key stands out among ${all}; at low traffic there are too few samples to tell`
  }
  const columns = ['READS/S', 'WRITES/S', 'SHARE'].map((title) => {
    return { title, align: 'right' as const }
  })
  const rows = keys.map(({ key, reads, writes }) => [
    key,
    String(Math.round(reads)),
    String(Math.round(writes)),
    `${Math.round(((reads + writes) / requests) * 100)}%`,
  ])
  return `${renderTable([{ title: 'KEY' }, ...columns], rows, style)}\n${style.dim(`of ${all}`)}`
}
