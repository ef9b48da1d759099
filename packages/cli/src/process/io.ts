import { once } from 'node:events'
import { closeSync, createReadStream, fstatSync, writeFileSync } from 'node:fs'
import { type Readable, Writable } from 'node:stream'
import { isatty } from 'node:tty'
import { isOneFile, shellWord } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { asTyped, typedAs } from '../output/as-typed'
import { type Style, styleFor } from '../output/style'

/** The standard streams and the environment. `main` passes the real ones; tests pass fakes. */
export interface Io {
  readonly input: Readable & { readonly isTTY?: boolean }
  readonly output: Writable & { readonly isTTY?: boolean; readonly columns?: number }
  readonly errors: Writable & { readonly isTTY?: boolean; readonly columns?: number }
  readonly environment: Readonly<Record<string, string | undefined>>
  /** How the user invoked the CLI, such as `npx cassio`. Suggested commands begin with it. */
  readonly typed: string
  /**
   * Aborts when a write to standard output fails, with the system's error as the reason. Either the
   * reader has exited, as `head` does when it has enough, or the disk is full.
   */
  readonly outputLost: AbortSignal
  /** Colours and width of `output` and `errors`. */
  readonly outputStyle: Style
  readonly errorStyle: Style
}

export function makeIo(
  streams: Pick<Io, 'input' | 'output' | 'errors' | 'environment'>,
  typed: string = typedAs(streams.environment),
): Io {
  const outputLost = new AbortController()
  streams.output.on('error', (error) => outputLost.abort(error))
  // If standard error is closed, there is nowhere to report that failure.
  streams.errors.on('error', () => {})
  return {
    ...streams,
    typed,
    outputLost: outputLost.signal,
    outputStyle: styleFor(streams.output, streams.environment),
    errorStyle: styleFor(streams.errors, streams.environment),
  }
}

export function processIo(): Io {
  const streams = {
    input: standardInput(),
    output: isFile(STDOUT) ? new FileOutput(STDOUT) : process.stdout,
    errors: process.stderr,
    environment: process.env,
  }
  return isOneFile ? makeIo(streams, shellWord(process.argv0)) : makeIo(streams)
}

const STDIN = 0
const STDOUT = 1

/** Node.js presents a directory or a disk as empty input, which `set` would store as the value. */
function standardInput(): Io['input'] {
  if (process.platform === 'win32') return process.stdin
  const stats = fstatSync(STDIN)
  if (!stats.isDirectory() && !stats.isBlockDevice()) return process.stdin
  return createReadStream('', { fd: STDIN, autoClose: false })
}

/** Returns an error if standard output failed. A reader that closed its pipe is no error. */
export function outputFailure({ outputLost }: Io): CassioError | undefined {
  const error = outputLost.reason as NodeJS.ErrnoException | undefined
  if (error === undefined || error.code === 'EPIPE') return undefined
  return new CassioError('CASSIO_STORAGE', `standard output cannot be written: ${error.message}`, {
    advice: 'The output is incomplete. Free some space on its disk, or write it elsewhere.',
  })
}

/**
 * Writes to standard output, and waits while the reader is slower, so that a long scan into a pipe
 * is never held in memory as a whole.
 */
export async function write(io: Io, bytes: string | Buffer): Promise<void> {
  if (io.outputLost.aborted || io.output.write(bytes)) return
  // This rejects if the output fails. `outputLost` already reports that.
  await once(io.output, 'drain', { signal: io.outputLost }).catch(() => {})
}

/** Resolves when everything written has left the process; a pipe may take it in pieces. */
export async function flushed(stream: Writable): Promise<void> {
  if (stream.destroyed) return
  await new Promise<void>((resolve) => {
    if (stream instanceof FileOutput) stream.end().once('close', resolve)
    else stream.write('', () => resolve())
  })
}

/** Whether both input and output are a terminal. */
export function isInteractive(io: Io): boolean {
  return io.input.isTTY === true && io.output.isTTY === true
}

/**
 * Writes one line to standard error: progress, advice or an error. Answers go to standard output.
 */
export function say(io: Io, line: string): void {
  io.errors.write(`${asTyped(line, io.typed)}\n`)
}

/**
 * Replaces `process.stdout` when standard output is a file, because `process.stdout` reports
 * success if the disk fills up in the middle of a write. Writes are synchronous, like those of
 * `process.stdout`, so output and errors stay in order if both go to the same file.
 */
class FileOutput extends Writable {
  constructor(private readonly descriptor: number) {
    super({ decodeStrings: true })
  }

  override _write(chunk: Buffer, _: string, done: (error?: Error) => void): void {
    attempt(() => writeFileSync(this.descriptor, chunk), done)
  }

  /** Some file systems report a full disk only when the file is closed. */
  override _final(done: (error?: Error) => void): void {
    attempt(() => closeSync(this.descriptor), done)
  }
}

function attempt(work: () => void, done: (error?: Error) => void): void {
  try {
    work()
  } catch (error) {
    done(error as Error)
    return
  }
  done()
}

/** Whether a descriptor is a file or a device such as /dev/full, but not a pipe or a terminal. */
export function isFile(descriptor: number): boolean {
  const stats = fstatSync(descriptor)
  return stats.isFile() || (stats.isCharacterDevice() && !isatty(descriptor))
}
