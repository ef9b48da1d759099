import type { Answer } from '../../../packages/redis/test/reply-parser'
import type { RespClient } from '../../../packages/redis/test/resp-client'

export type Request = readonly (string | number)[]

const CALL = 'return redis.call(unpack(ARGV))'

/** The ways to send a command. Each returns the command's own answer. */
export const FORMS = {
  plain: (client, request) => client.ask(...request),
  script: (client, request) => client.ask('EVAL', CALL, 0, ...request),
  // A transaction on one key is committed in another way than one on several keys.
  'script with a counter': (client, request) =>
    client.ask('EVAL', `redis.call('incr', 'calls') ${CALL}`, 0, ...request),
  MULTI: async (client, request) => {
    void client.ask('MULTI')
    void client.ask(...request)
    const answers = await client.ask('EXEC')
    return Array.isArray(answers) ? answers[0]! : answers
  },
} satisfies Record<string, (client: RespClient, request: Request) => Promise<Answer>>
