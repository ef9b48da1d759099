/** Eight bytes per line fit on a phone. */
const BYTES_PER_LINE = 8

/** Formats bytes as `00000008  41 42 …  AB…`. @param bytes One character for each byte. Pure. */
export function hexDump(bytes: string): string {
  const lines: string[] = []
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE) {
    const some = Array.from(bytes.slice(at, at + BYTES_PER_LINE))
    const hex = some.map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ')
    const text = some.map((byte) => (byte >= ' ' && byte <= '~' ? byte : '·')).join('')
    const offset = at.toString(16).padStart(8, '0')
    lines.push(`${offset}  ${hex.padEnd(3 * BYTES_PER_LINE - 1)}  ${text}`)
  }
  return lines.join('\n')
}
