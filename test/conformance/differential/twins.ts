import type { SimulatedCluster } from '../../../packages/server/src'
import { commandsScript, inMulti } from '../../sim/protocols/redis-calls'
import { type Answer, type Command, RedisClient } from '../../sim/protocols/redis-client'
import type { RawRedis } from '../redis-tools'
import { canonical, differenceOf, shownCommand } from './answers'

/** Commands that take effect as a whole: one alone, a transaction, or a script. */
export interface Call {
  readonly form: 'alone' | 'multi' | 'script'
  readonly commands: readonly Command[]
}

/** Where calls are sent. */
export interface Target {
  readonly node: number
  readonly database: number
}

export const DATABASES: readonly number[] = [0, 1]

/** The commands that read all of a value, by its type. Each gets the key as its first argument. */
const READS: Readonly<Record<string, readonly string[]>> = {
  string: ['GET'],
  hash: ['HLEN', 'HGETALL'],
  list: ['LLEN', 'LRANGE 0 -1'],
  set: ['SCARD', 'SMEMBERS'],
  zset: ['ZCARD', 'ZRANGE 0 -1 WITHSCORES'],
  stream: ['XLEN', 'XRANGE - +', 'XPENDING g0 - + 1000000', 'XPENDING g1 - + 1000000'],
}

export function alone(...command: Command): Call {
  return { form: 'alone', commands: [command] }
}

/** A real Redis and a simulated cluster, which get the same commands. */
export class Twins {
  private readonly clients = new Map<string, RedisClient>()

  constructor(
    private readonly redis: RawRedis,
    private readonly cluster: SimulatedCluster,
  ) {}

  /** Sends the calls as one pipeline. Its promise needs virtual time. */
  async send({ node, database }: Target, calls: readonly Call[]): Promise<Answer[]> {
    const { cluster, clients } = this
    const name = `${node} ${database}`
    const addresses = () => [cluster.contactPoints[node]!]
    const client =
      clients.get(name) ?? new RedisClient(cluster.clientPorts(), addresses, 0, String(database))
    clients.set(name, client)
    const requests = calls.map(requestsOf)
    const answers = await client.pipeline(requests.flat())
    return requests.map(({ length }) => answers.splice(0, length).at(-1)!)
  }

  askCluster(target: Target, calls: readonly Call[]): Promise<Answer[]> {
    return this.cluster.run(() => this.send(target, calls))
  }

  async askRedis(database: number, call: Call): Promise<Answer> {
    let answer = await this.redis.ask('SELECT', database)
    for (const request of requestsOf(call)) answer = await this.redis.ask(...request)
    return answer
  }

  /**
   * Sends the calls to both sides, and describes the first difference between the answers.
   * @param ours The cluster's answers, if it has had the calls already.
   */
  async compare(
    target: Target,
    calls: readonly Call[],
    ours?: readonly Answer[],
  ): Promise<string | undefined> {
    const answers = ours ?? (await this.askCluster(target, calls))
    for (const [i, call] of calls.entries()) {
      const theirs = await this.askRedis(target.database, call)
      const found = differenceOf(canonicalOf(call, theirs), canonicalOf(call, answers[i]!))
      if (found === undefined) continue
      const commands = call.commands.map(shownCommand).join('\n')
      return `node ${target.node}, database ${target.database}, ${call.form}: ${found}\n${commands}`
    }
    return undefined
  }

  /** Reads all data on both sides, and describes the first difference. */
  async compareData(node: number): Promise<string | undefined> {
    for (const database of DATABASES) {
      const calls = [alone('KEYS', '*')]
      for (const key of ((await this.askRedis(database, calls[0]!)) as string[]).sort()) {
        const type = (await this.askRedis(database, alone('TYPE', key))) as string
        for (const read of ['PEXPIRETIME', ...READS[type]!]) {
          const [name, ...rest] = read.split(' ')
          calls.push(alone(name!, key, ...rest))
        }
        if (type === 'stream') calls.push(alone('XINFO', 'GROUPS', key))
      }
      const found = await this.compare({ node, database }, calls)
      if (found !== undefined) return found
    }
    return undefined
  }

  /** Closes all connections to the cluster. The next calls open new ones. */
  disconnect(): void {
    for (const client of this.clients.values()) client.close()
  }
}

function requestsOf({ form, commands }: Call): readonly Command[] {
  if (form === 'alone') return commands
  return form === 'multi' ? inMulti(...commands) : [commandsScript('pcall', commands)]
}

function canonicalOf({ form, commands }: Call, answer: Answer): unknown {
  if (form === 'alone' || !Array.isArray(answer)) return canonical(commands[0]!, answer)
  return answer.map((each, i) => canonical(commands[i]!, each))
}
