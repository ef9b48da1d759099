import { once } from 'node:events'
import type { Readable, Writable } from 'node:stream'
import type {
  Datagrams,
  HostNames,
  ProbeRequest,
  ProbeResult,
  Probes,
  RunOptions,
} from '../../ports/probes'
import { within } from '../../sleep'
import { NodeTimers } from '../node-timers'
import { HAS_PROCESS_GROUPS, killWindowsTree } from '../process/process-tree'

// Node.js's modules are loaded when first needed, since most processes never use this file.

/** How much of a health check's output is kept. Consul keeps the same amount. */
const OUTPUT_BYTES_MAX = 4_096

/** How long to wait for further output after a command has exited. */
const LAST_OUTPUT_MS = 100

export function nodeProbes(): Probes {
  return {
    request,
    run,
    grpcHealth: (probe, signal) =>
      (require('./grpc-health') as typeof import('./grpc-health')).grpcHealth(probe, signal),
  }
}

export function nodeHostNames(): HostNames {
  return {
    async lookUp(name) {
      const { lookup } = require('node:dns/promises') as typeof import('node:dns/promises')
      try {
        return (await lookup(name, { all: true })).map(({ address }) => address)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'ENOTFOUND') return []
        throw error
      }
    },
  }
}

export function nodeDatagrams(): Datagrams {
  return {
    serve: ({ host, port }, answer) =>
      new Promise((resolve, reject) => {
        const { createSocket } = require('node:dgram') as typeof import('node:dgram')
        const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4')
        let closed: Promise<void> | undefined
        const close = () => {
          closed ??= new Promise((done) => socket.close(done))
          return closed
        }
        const fail = (error: Error) => void close().then(() => reject(error))
        socket.once('error', fail)
        socket.on('message', (datagram, sender) => {
          const reply = sender.port === 0 ? undefined : answer(datagram)
          // Send errors are ignored: a client whose answer is lost asks again.
          const send = (bytes: Buffer) => {
            if (closed === undefined) socket.send(bytes, sender.port, sender.address, () => {})
          }
          if (Buffer.isBuffer(reply)) send(reply)
          else void reply?.then(send)
        })
        socket.bind(port, host, () => {
          socket.off('error', fail).on('error', () => {})
          resolve({ address: { host, port: socket.address().port }, close })
        })
      }),
  }
}

function request(probe: ProbeRequest, signal: AbortSignal): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    const { url, method, headers, body, skipsVerification, serverName } = probe
    const http = (
      /^https:/i.test(url) ? require('node:https') : require('node:http')
    ) as typeof import('node:https')
    const tls = { rejectUnauthorized: !skipsVerification, servername: serverName }
    const options = { method, signal, agent: false, ...tls }
    const sent = http.request(url, options, (response) => {
      const output = new Output()
      response.on('data', (chunk: Buffer) => {
        if (!output.add(chunk)) response.destroy()
      })
      response.on('error', reject)
      const { location } = response.headers
      response.on('close', () =>
        resolve({ code: response.statusCode!, output: output.text, ...(location && { location }) }),
      )
    })
    sent.on('error', reject)
    for (const [name, values] of Object.entries(headers ?? {})) {
      sent.setHeader(name, values.join(', '))
    }
    sent.end(body)
  })
}

async function run(
  commandLine: string,
  signal: AbortSignal,
  { environment, leavesChildren }: RunOptions = {},
): Promise<ProbeResult> {
  const { spawn } = require('node:child_process') as typeof import('node:child_process')
  const { constants } = require('node:os') as typeof import('node:os')
  const relay = leavesChildren && HAS_PROCESS_GROUPS ? await startRelay() : undefined
  const sink = relay?.stdin ?? 'pipe'
  const streams = relay === undefined ? [] : [relay.stdout]
  try {
    signal.throwIfAborted()
    const child = spawn(commandLine, {
      shell: true,
      detached: HAS_PROCESS_GROUPS,
      env: { ...process.env, ...environment },
      stdio: ['ignore', sink, sink],
    })
    relay?.stdin.destroy()
    streams.push(...[child.stdout ?? [], child.stderr ?? []].flat())
    const output = new Output(OUTPUT_BYTES_MAX / 2)
    for (const stream of streams) stream.on('data', (chunk: Buffer) => output.add(chunk))
    const kill = () => {
      try {
        if (HAS_PROCESS_GROUPS) process.kill(-child.pid!, 'SIGKILL')
        else killWindowsTree(child)
      } catch {
        // The command has already exited.
      }
      for (const stream of streams) stream.destroy()
    }
    const drained = Promise.allSettled(streams.map((stream) => once(stream, 'close')))
    signal.addEventListener('abort', kill)
    const [code, name] = await once(child, leavesChildren ? 'exit' : 'close').finally(() =>
      signal.removeEventListener('abort', kill),
    )
    // Limit the wait: processes that the command leaves running keep the pipes open.
    await within(new NodeTimers(), LAST_OUTPUT_MS, drained)
    return { code: code ?? 128 + constants.signals[name as NodeJS.Signals], output: output.text }
  } finally {
    relay?.stdin.destroy()
    relay?.stdout.destroy()
  }
}

/**
 * Starts a process that relays a command's output to us, and discards it once we stop reading.
 * Without the relay, a server that the command leaves running would die of SIGPIPE when it prints
 * after our process has ended. A file in place of the relay would grow without a bound.
 */
async function startRelay(): Promise<{ readonly stdin: Writable; readonly stdout: Readable }> {
  const { spawn } = require('node:child_process') as typeof import('node:child_process')
  const relay = spawn('/bin/sh', ['-c', 'cat || exec cat > /dev/null'], {
    cwd: '/',
    detached: true,
    env: { PATH: `${process.env.PATH ?? ''}:/usr/bin:/bin` },
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  await once(relay, 'spawn')
  relay.unref()
  return relay
}

class Output {
  private bytes = Buffer.alloc(0)

  /** @param headBytes Of a long output, this much is from its start, and the rest from its end. */
  constructor(private readonly headBytes = OUTPUT_BYTES_MAX) {}

  /** @returns whether there is space for more output. */
  add(chunk: Buffer): boolean {
    const all = Buffer.concat([this.bytes, chunk])
    const excess = Math.max(0, all.length - OUTPUT_BYTES_MAX)
    const { headBytes } = this
    this.bytes = Buffer.concat([all.subarray(0, headBytes), all.subarray(headBytes + excess)])
    return this.bytes.length < OUTPUT_BYTES_MAX
  }

  get text(): string {
    return this.bytes.toString().trim()
  }
}
