/**
 * A named pipe that identifies one process on Windows. There, Node.js cannot read a process's start
 * time, pids are reused within seconds, and every signal kills. So the process listens on a pipe
 * with a random name, which the system removes when the process ends:
 *
 * - The process counts as running as long as its pipe exists.
 * - A write to the pipe requests a stop. By default only the owner and administrators may write.
 *
 * A new process needs a moment until it listens. Its parent covers that time with a second pipe.
 */
import type { ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { closeSync, openSync, writeSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { systemCode } from '../../system-error'
import { emitWarning } from './process-warning'

/** The environment variable that tells a child the name of its pipe. */
export const STOP_PIPE_VARIABLE = '_CASSIO_STOP_PIPE'
const PREFIX = '\\\\.\\pipe\\cassio-'
const PARENT_SUFFIX = '-parent'

export function newStopPipe(): string {
  return PREFIX + randomUUID()
}

export function isStopPipe(text: string | null | undefined): text is string {
  return text?.startsWith(PREFIX) === true && /^[\da-f-]+$/.test(text.slice(PREFIX.length))
}

/** Makes `stopPipeExists` true from now on, until the child or this process ends. */
export function standInFor(child: ChildProcess, pipe: string): void {
  const server = listen(pipe + PARENT_SUFFIX, () => {})
  child.once('exit', () => server.close())
}

/** On Windows, calls `stop` when another process calls `askToStop`. Does nothing elsewhere. */
export function onStopRequest(stop: () => void): void {
  const pipe = process.env[STOP_PIPE_VARIABLE]
  if (isStopPipe(pipe)) listen(pipe, stop)
}

export function stopPipeExists(pipe: string): boolean {
  // Errors other than ENOENT mean that the process is busy, or belongs to another user.
  return [pipe, pipe + PARENT_SUFFIX].some((name) => tryToWrite(name, '') !== 'ENOENT')
}

/** @returns false if the process does not listen yet, or is too busy to accept a connection. */
export function writeToStopPipe(pipe: string): boolean {
  return tryToWrite(pipe, 'stop') === undefined
}

function listen(pipe: string, onData: () => void): Server {
  return createServer((socket) =>
    socket
      .on('error', () => {})
      .once('data', onData)
      .unref(),
  )
    .on('error', ({ message }) => emitWarning(`cassio cluster stop may miss a node: ${message}`))
    .listen(pipe)
    .unref()
}

/** @returns the code of the error, if there is one. */
function tryToWrite(pipe: string, text: string): string | undefined {
  try {
    const descriptor = openSync(pipe, 'r+')
    try {
      if (text !== '') writeSync(descriptor, text)
    } finally {
      closeSync(descriptor)
    }
    return undefined
  } catch (error) {
    return systemCode(error) ?? 'UNKNOWN'
  }
}
