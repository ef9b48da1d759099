import { Readable } from 'node:stream'
import type { CassioClient } from '@cassiopeia/client'
import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb } from '../../../src/verbs/run'

/** Carries out a line of the shell, and tells what it has said. */
export async function runLine(
  client: CassioClient,
  line: string,
  {
    signal = new AbortController().signal,
    standardInput = Buffer.alloc(0),
    onWrite,
  }: {
    signal?: AbortSignal | undefined
    standardInput?: Buffer | Readable
    /** The verb waits for it after each write to the standard output. */
    onWrite?: () => Promise<unknown>
  } = {},
) {
  const [first, ...words] = splitWords(line)
  const input = parseArguments(findVerb(String(first!.value))!, words)
  const out: Buffer[] = []
  const notes: string[] = []
  const host = {
    client,
    connected: Promise.resolve(),
    style: plainStyle,
    progress: { show: () => {}, clear: () => {} },
    note: (text: string) => void notes.push(text),
    write: async (text: string | Buffer) => {
      out.push(Buffer.from(text))
      await onWrite?.()
    },
    readFile: () => Promise.reject(new Error('not used')),
    standardInput: () =>
      Buffer.isBuffer(standardInput) ? Readable.from([standardInput]) : standardInput,
  }
  const finding = await runVerb(input, host, signal)
  return { finding, out: Buffer.concat(out), notes }
}
