import { type Answer, CallError, type Command, type RedisClient } from './redis-client'
import type { Attempt, Outcome, Scene } from './scene'

/** One step of a pipeline: a command, or several from MULTI to EXEC. The last answer counts. */
export interface Step {
  readonly what: string
  readonly commands: readonly Command[]
}

export function inMulti(...commands: readonly Command[]): readonly Command[] {
  return [['MULTI'], ...commands, ['EXEC']]
}

/**
 * Returns an EVAL that runs the commands in order, and answers with all their replies.
 * @param how With 'call' the script fails at the first error. With 'pcall' it goes on.
 */
export function commandsScript(
  how: 'call' | 'pcall',
  commands: readonly Command[],
  keys: readonly string[] = [],
): Command {
  let end = 0
  const calls = commands.map(({ length }) => {
    end += length
    return `redis.${how}(unpack(ARGV, ${end - length + 1}, ${end}))`
  })
  return ['EVAL', `return {${calls.join(', ')}}`, keys.length, ...keys, ...commands.flat()]
}

/** Sends the steps in one write, and records each as a call. */
export function attemptPipeline(
  scene: Scene,
  redis: RedisClient,
  steps: readonly Step[],
): Promise<Attempt<Answer>[]> {
  const answers = redis.pipeline(steps.flatMap(({ commands }) => commands))
  let count = 0
  return Promise.all(
    steps.map(({ what, commands }) => {
      count += commands.length
      const index = count - 1
      return scene.attempt(what, async () => {
        const answer = (await answers)[index]!
        if (answer instanceof CallError) throw answer
        return answer
      })
    }),
  )
}

/**
 * Compares the items that calls have added with those that were found: each is there once if its
 * call succeeded, and not at all if the answer meant "not applied".
 * @param mayLack How many items may be missing, because calls with an unknown outcome took them.
 */
export function judgeAdded(
  scene: Scene,
  added: ReadonlyMap<string, Outcome>,
  found: readonly string[],
  mayLack = 0,
): void {
  const seen = new Set<string>()
  for (const item of found) {
    if (seen.has(item)) scene.wrong('counted-once', `${item} was found twice`)
    if ((added.get(item) ?? 'fail') === 'fail') scene.wrong('not-applied', `${item} was found`)
    seen.add(item)
  }
  const lost = [...added].filter(([item, outcome]) => outcome === 'ok' && !seen.has(item))
  if (lost.length <= mayLack) return
  const names = lost.map(([item]) => item).join(', ')
  scene.wrong('acknowledged-write-lost', `${names} are missing; ${mayLack} may be`)
}
