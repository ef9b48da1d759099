import { isUtf8 } from 'node:buffer'
import { CassioError } from '@cassiopeia/protocol'
import { renderBytes } from '../output/value'

/**
 * Refuses arguments that are not UTF-8. Node.js replaces bytes that it cannot decode with U+FFFD,
 * so two different keys would become one. Pure.
 *
 * @param args The last arguments of the process, as Node.js decoded them.
 * @param commandLine The raw bytes of all arguments, each followed by a zero byte. Undefined if the
 * operating system does not provide them.
 * @throws CassioError CASSIO_INVALID saying how to write such an argument.
 */
export function refuseDamaged(args: readonly string[], commandLine: Buffer | undefined): void {
  const originals = commandLine === undefined ? [] : splitAtZeros(commandLine).slice(-args.length)
  for (const [i, arg] of args.entries()) {
    if (!arg.includes('\ufffd')) continue
    const original = originals[i]
    const isKnown = original?.toString('utf8') === arg
    // The user may have typed the character U+FFFD itself.
    if (isKnown && isUtf8(original!)) continue
    const written = isKnown ? escaped(original!) : arg.replaceAll('\ufffd', '\\xNN')
    throw new CassioError('CASSIO_INVALID', `an argument is not UTF-8: ${written}`, {
      advice: `With --escapes its bytes can be written as \\xNN: --escapes '${written}'.`,
    })
  }
}

/** Escapes bytes for `--escapes`, so that they can be typed in single quotes in a Unix shell. */
function escaped(bytes: Buffer): string {
  return renderBytes(bytes).slice(2, -1).replaceAll("'", '\\x27')
}

function splitAtZeros(bytes: Buffer): Buffer[] {
  const parts: Buffer[] = []
  for (let from = 0, to = bytes.indexOf(0); to !== -1; from = to + 1, to = bytes.indexOf(0, from)) {
    parts.push(bytes.subarray(from, to))
  }
  return parts
}
