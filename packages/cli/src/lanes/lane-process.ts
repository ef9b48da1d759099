import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { UnreadSocket } from '@cassiopeia/env'
import { errorFromWire } from '@cassiopeia/protocol'
import type { NodeLog } from '../commands/node-log'
import { ExitCode } from '../process/exit-codes'
import { ownArguments } from '../process/restart'
import { exitCodeOf } from '../process/signals'
import { HangWatch, HEARTBEAT_MS, mainThreadState } from './hang-watch'
import type { FromLane, LaneStart, ToLane } from './lane-messages'

/** A lane that has not answered for this long gets no connections until it answers. */
const ANSWER_MS_MAX = 1_000
/** Further connections that would wait for one lane are closed, as by a full backlog. */
const WAITING_MAX = 4_096

export interface LaneOwner {
  /** The lane has begun to listen, or has formed. */
  onProgress(): void
  /** Finds a lane for a socket. */
  route(socket: UnreadSocket): void
}

/**
 * The supervisor's side of one lane's process.
 *
 * A socket that was sent cannot be taken back. So it is sent only in reply to 'ready', which the
 * lane says after an offer or the previous socket. Until then, it can still go to another lane.
 */
export class LaneProcess {
  readonly child: ChildProcess
  /** Resolves with the exit code, after the lane's last message and log line. */
  readonly exited: Promise<number>
  bound = ''
  listening: (FromLane & { type: 'listening' }) | undefined
  formed: (FromLane & { type: 'formed' }) | undefined
  left: (FromLane & { type: 'left' }) | undefined
  error: Error | undefined
  isSilent = false
  private readonly hangs = new HangWatch(() => mainThreadState(this.child.pid!))
  private passed = 0
  private readonly waiting: UnreadSocket[] = []
  /** Set while the lane owes an answer. */
  private deadline: NodeJS.Timeout | undefined

  constructor(
    readonly index: number,
    start: Omit<LaneStart, 'heartbeatMs'>,
    environment: NodeJS.ProcessEnv,
    log: NodeLog,
    private readonly owner: LaneOwner,
  ) {
    const child = spawn(process.execPath, ownArguments(), {
      env: { ...environment, _CASSIO_LANE: String(index) },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    })
    this.child = child
    child.on('error', (error) => {
      this.error ??= error
    })
    child.on('message', (message) => this.onMessage(message as FromLane))
    this.exited = new Promise((resolve) => {
      child.on('close', (code, signal) => {
        clearTimeout(this.deadline)
        resolve(child.pid === undefined ? ExitCode.fatal : (code ?? exitCodeOf(signal!)))
      })
    })
    if (child.pid === undefined) return
    createInterface({ input: child.stderr! }).on('line', (line) => {
      if (/^\{"level".*\}$/s.test(line)) log.writeLine(`${line.slice(0, -1)},"lane":${index}}\n`)
      else if (line !== '') log.logger.error('output of a lane', { lane: index, text: line })
    })
    child.send({ ...start, heartbeatMs: HEARTBEAT_MS }, () => {})
    const watch = setInterval(() => {
      if (!this.hangs.check(this.listening !== undefined)) return
      clearInterval(watch)
      log.logger.error('a lane hangs, and is killed', { lane: index })
      child.kill('SIGKILL')
    }, HEARTBEAT_MS)
    child.once('exit', () => clearInterval(watch))
  }

  get connections(): number {
    return this.passed + this.waiting.length
  }

  pass(socket: UnreadSocket): void {
    if (this.waiting.length >= WAITING_MAX) socket.close()
    else this.waiting.push(socket)
    if (this.deadline === undefined) this.ask({ type: 'offer' })
  }

  /** Returns the waiting sockets to the owner. */
  giveBack(): void {
    this.isSilent = true
    for (const socket of this.waiting.splice(0)) this.owner.route(socket)
  }

  private ask(message: ToLane, socket?: UnreadSocket): void {
    this.deadline = setInterval(() => this.giveBack(), ANSWER_MS_MAX)
    this.child.send(message, socket?.handle, () => socket?.close())
  }

  private onMessage(message: FromLane): void {
    this.hangs.onHeartbeat()
    if (message.type === 'heartbeat') return
    if (message.type === 'ready') this.onReady()
    else if (message.type === 'bound') this.bound = message.address
    else if (message.type === 'closed') this.passed -= 1
    else if (message.type === 'failed') this.error = errorFromWire(message.error)
    else if (message.type === 'left') this.left = message
    else {
      if (message.type === 'listening') this.listening = message
      else this.formed = message
      this.owner.onProgress()
    }
  }

  private onReady(): void {
    clearTimeout(this.deadline)
    this.deadline = undefined
    this.isSilent = false
    const socket = this.waiting.shift()
    if (socket === undefined) return
    this.passed += 1
    this.ask({ type: 'socket' }, socket)
  }
}
