import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb } from '../../../src/verbs/run'
import { FakeClient } from '../../fake-client'

/** Runs one line against three keys. @param answers What a person says; nobody is there without. */
async function run(line: string, ...answers: string[]) {
  const client = new FakeClient()
  for (const key of ['user:1', 'user:2', 'other']) await client.set(key, 'x', {} as never)
  const [first, ...words] = splitWords(line)
  const questions: string[] = []
  let text = ''
  const host = {
    client,
    connected: Promise.resolve(),
    style: plainStyle,
    progress: { show: () => {}, clear: () => {} },
    note: () => {},
    readFile: async () => Buffer.alloc(0),
    write: async (bytes: string | Buffer) => {
      text += bytes
    },
    ask: async (question: string) => {
      questions.push(question)
      return answers.shift()!
    },
  }
  const input = parseArguments(findVerb(String(first!.value))!, words)
  const { ask, ...unattended } = host
  const stop = new AbortController().signal
  const outcome = await runVerb(input, answers.length > 0 ? host : unattended, stop).catch(
    (error) => error,
  )
  return { outcome, text, questions, left: client.stored.size }
}

describe('verbs: delete-prefix, delete-all', () => {
  test('confirmed: deletes the keys that the prompt named', async () => {
    expect(await run('delete-prefix user:', 'yes')).toEqual({
      outcome: 'found',
      text: '2 keys deleted\n',
      questions: ['Delete 2 keys, all that begin with "user:"? Type yes to continue: '],
      left: 1,
    })
    const { questions, left } = await run('delete-all', ' YES ')
    expect(questions[0]).toContain('Delete 3 keys, every key in the cluster of 127.0.0.1:9000?')
    expect(left).toBe(0)
  })

  test.each(['', 'no', 'y', 'get a'])('%j: deletes nothing, and exits with 1', async (said) => {
    expect(await run('delete-all', said)).toMatchObject({
      outcome: 'missing',
      text: 'nothing was deleted\n',
      left: 3,
    })
  })

  test('--yes: does not ask', async () => {
    expect(await run('delete-prefix user: --yes')).toMatchObject({ questions: [], left: 1 })
    expect(await run('delete-all --yes --json')).toMatchObject({ text: '{"deleted":3}\n', left: 0 })
  })

  test.each([
    ['delete-prefix user:', 'To skip the question, type: delete-prefix PREFIX --yes'],
    ['delete-all', 'To skip the question, type: delete-all --yes'],
  ])('%s without a terminal: is refused with the command to type', async (line, advice) => {
    const { outcome, left } = await run(line)
    expect(outcome).toMatchObject({ code: 'CASSIO_INVALID', advice })
    expect(left).toBe(3)
  })

  test('an empty prefix, as from an unset variable: never means every key', async () => {
    const { outcome, left } = await run('delete-prefix "" --yes')
    expect([outcome.message, left]).toEqual([
      'the prefix is empty; delete-all deletes every key',
      3,
    ])
  })
})
