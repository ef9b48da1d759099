import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseAddress } from '@cassiopeia/protocol'
import type { NodeOptions } from '@cassiopeia/server'
import { freePorts } from '../integration/world'
import { byTier } from '../tiers'

export const KIB = 1024
export const MIB = 1024 * KIB

/** What some requests have cost a node. */
export interface Cost {
  /** How much more it keeps afterwards, besides stored data. */
  readonly mib: number
  /** The processor time of its longest turn. */
  readonly turnMs: number
}

/** With these, `ClientBudgets` has 64 MiB for each kind, and unread answers have 32 MiB. */
const SMALL_BUDGETS = { memoryBytesMax: 16 * MIB, operationBytesMax: 64 * MIB }

/** A node in a process of its own, so that its memory and processor time can be measured. */
export class MeasuredNode {
  private readonly open = new Set<{ destroy(): unknown }>()

  private constructor(
    private readonly child: ChildProcess,
    private readonly directory: string,
    readonly address: string,
  ) {}

  static async start(options: Partial<NodeOptions> = {}): Promise<MeasuredNode> {
    const dataDirectory = mkdtempSync(join(tmpdir(), 'cassio-budgets-'))
    const all = {
      ...{ listen: `127.0.0.1:${await freePorts(1)}`, found: true, dataDirectory, sync: 'none' },
      ...byTier({ partitionBits: 10 }, {}),
      ...SMALL_BUDGETS,
      ...options,
    }
    const child = fork(join(__dirname, 'measured-node-process.js'), [JSON.stringify(all)], {
      // Without the second flag, buffers are freed some time after their collection.
      execArgv: ['--expose-gc', '--no-concurrent-array-buffer-sweeping'],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    return new MeasuredNode(child, dataDirectory, await nextMessage<string>(child))
  }

  /** Returns a function that says what the node has spent since this call. */
  async meter(): Promise<() => Promise<Cost>> {
    const before = await this.report()
    let longestMs = 0
    return async () => {
      const { bytes, turnMs } = await this.report()
      longestMs = Math.max(longestMs, turnMs)
      return { mib: (bytes - before.bytes) / MIB, turnMs: Math.round(longestMs) }
    }
  }

  /** Opens a connection, which `disconnectAll` closes. */
  async dial(): Promise<Socket> {
    const socket = this.own(connect({ ...parseAddress(this.address), noDelay: true }))
    await once(socket, 'connect')
    return socket.on('error', () => {})
  }

  own<Client extends { destroy(): unknown }>(client: Client): Client {
    this.open.add(client)
    return client
  }

  /** Resolves when the node has handled what was sent before, as far as it reads it. */
  async settle(): Promise<void> {
    for (let i = 0; i < 3; i += 1) {
      const socket = await this.dial()
      socket.end('PING\r\n').resume()
      await once(socket, 'close')
    }
  }

  async disconnectAll(): Promise<void> {
    for (const client of this.open) client.destroy()
    this.open.clear()
    await this.settle()
  }

  async close(): Promise<void> {
    for (const client of this.open) client.destroy()
    if (this.child.kill('SIGKILL')) await once(this.child, 'exit')
    rmSync(this.directory, { recursive: true, force: true })
  }

  private report(): Promise<{ bytes: number; turnMs: number }> {
    this.child.send('report')
    return nextMessage(this.child)
  }
}

function nextMessage<Message>(child: ChildProcess): Promise<Message> {
  return new Promise((resolve, reject) => {
    const onExit = () => reject(new Error('the node has ended'))
    child.once('exit', onExit).once('message', (message) => {
      child.off('exit', onExit)
      resolve(message as Message)
    })
  })
}

let lastNumber = 0

/** Returns a text of this length that no earlier call has returned. */
export function unique(length: number): string {
  lastNumber += 1
  return `n${lastNumber}`.padEnd(length, 'x')
}

export function times<Item>(count: number, make: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => make(index))
}
