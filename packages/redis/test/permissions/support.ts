import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { type AccessWorld, SECRET, withAccess } from '../../../kv/test/cluster/access/support'
import type { Answer } from '../reply-parser'
import { encodeRequest, expectAnswers, RespClient } from '../resp-client'

export const NO_KEYS = /^NOPERM this user has no permissions to access one of the keys used as/
export const NO_CHANNELS = /^NOPERM this user has no permissions to access one of the channels/
export const NO_COMMAND = /^NOPERM this user has no permissions to run the '[a-z|]+' command/

/** A connection whose answers are awaited in virtual time. Errors are returned as their text. */
export class Caller {
  constructor(
    readonly client: RespClient,
    private readonly cluster: SimulatedCluster,
  ) {}

  /** @param request Words, or a line of them. */
  async ask(request: string | readonly (string | Buffer)[]): Promise<Answer> {
    const words = typeof request === 'string' ? request.split(' ') : request
    return textOf(await this.cluster.run(this.client.ask(...words)))
  }

  /** Sends the requests in one piece, and only then reads their answers. */
  async pipeline(requests: readonly (string | readonly string[])[]): Promise<Answer[]> {
    const words = requests.map((each) => (typeof each === 'string' ? each.split(' ') : each))
    this.client.write(Buffer.concat(words.map(encodeRequest)))
    return (await this.cluster.run(Promise.all(words.map(() => this.client.next())))).map(textOf)
  }

  async next(): Promise<Answer> {
    return textOf(await this.cluster.run(this.client.next()))
  }

  /** A regular expression stands for a text that matches it. */
  expect(...script: readonly (readonly [request: string, answer: unknown])[]): Promise<void> {
    const matcher = (answer: unknown) =>
      answer instanceof RegExp ? expect.stringMatching(answer) : answer
    const lines = script.map(([request, answer]) => [request, matcher(answer)] as const)
    return expectAnswers(this.cluster, this.client, lines)
  }
}

function textOf(answer: Answer): Answer {
  return answer instanceof Error ? answer.message : answer
}

export interface RedisWorld {
  readonly cluster: SimulatedCluster
  readonly access: AccessWorld
  readonly root: Caller
  dial(node?: number): Promise<Caller>
  /** Adds a user with the password `pw`, and logs it in. */
  user(name: string, rules: string, node?: number): Promise<Caller>
}

export function withRedisUsers(
  body: (world: RedisWorld) => Promise<void>,
  { nodes = 1, node = {} }: Pick<SimulatedClusterOptions, 'nodes' | 'node'> = {},
): Promise<void> {
  return withAccess(
    async (access, cluster) => {
      const dial = async (index = 0) => new Caller(await RespClient.dial(cluster, index), cluster)
      const root = await dial()
      await root.expect([`AUTH ${SECRET.replaceAll(' ', '_')}`, 'OK'])
      const user = async (name: string, rules: string, index = 0) => {
        await root.expect([`ACL SETUSER ${name} on >pw ${rules}`, 'OK'])
        const caller = await dial(index)
        await caller.expect([`AUTH ${name} pw`, 'OK'])
        return caller
      }
      await body({ cluster, access, root, dial, user })
    },
    { nodes, node: { ...node, secretsAlso: [SECRET.replaceAll(' ', '_')] } },
  )
}
