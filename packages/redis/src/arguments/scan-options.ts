import { parseInteger, syntaxError } from '@cassiopeia/protocol'
import { Glob } from './glob'

const COUNT_DEFAULT = 10
/** A scan requests at most this many keys at a time. */
export const COUNT_MAX = 10_000

interface ScanOptions {
  readonly count: number
  readonly glob: Glob | undefined
  readonly type: string | undefined
}

/** Parses the arguments of SCAN that follow the cursor. @throws ReplyError. */
export function parseScanOptions(args: readonly Buffer[]): ScanOptions {
  let count = COUNT_DEFAULT
  let glob: Glob | undefined
  let type: string | undefined
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1]
    const option = args[i]!.toString('latin1').toUpperCase()
    if (value === undefined) throw syntaxError()
    if (option === 'COUNT') count = parseCount(value)
    else if (option === 'MATCH') glob = new Glob(value)
    else if (option === 'TYPE') type = value.toString('latin1').toLowerCase()
    else throw syntaxError()
  }
  return { count, glob, type }
}

function parseCount(text: Buffer): number {
  const count = parseInteger(text)
  if (count < 1n) throw syntaxError()
  return count > COUNT_MAX ? COUNT_MAX : Number(count)
}
