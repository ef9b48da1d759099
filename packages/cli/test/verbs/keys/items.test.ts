import { omittedError } from '@cassiopeia/protocol'
import { plainStyle } from '../../../src/output/style'
import { showValue } from '../../../src/output/value'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb } from '../../../src/verbs/run'
import { FakeClient } from '../../fake-client'

const collection = { type: 'stream', count: 1_200_000, bytes: 9_000_000 } as const

async function run(line: string, client: FakeClient) {
  const [, ...words] = splitWords(line)
  const [out, notes] = [[] as string[], [] as string[]]
  const host = {
    client,
    connected: Promise.resolve(),
    style: plainStyle,
    progress: { show: () => {}, clear: () => {} },
    note: (text: string) => notes.push(text),
    write: async (bytes: unknown) => void out.push(String(bytes)),
    readFile: () => Promise.reject(new Error('none')),
  }
  const input = parseArguments(findVerb(line.split(' ')[0]!)!, words)
  const outcome = await runVerb(input, host, new AbortController().signal)
  return { outcome, text: out.join(''), notes }
}

describe('verbs: items', () => {
  test('items: each kind of item: is a line, up to the limit', async () => {
    const client = new FakeClient()
    await client.set('k', ['a', ['b', 1.5], { id: '1-0', fields: { c: 'd' } }], {} as never)
    expect((await run('items k', client)).text).toBe('"a"\n"b"\t1.5\n1-0\t{"c":"d"}\n')
    expect((await run('items k --limit 2 --json', client)).text).toBe('"a"\n["b",1.5]\n')
    expect(await run('items other', client)).toMatchObject({ outcome: 'missing', text: '' })
  })

  test('items: a collection is too large: get refers to items, and lists describe it', async () => {
    const client = new FakeClient()
    client.getEntry = () => Promise.reject(omittedError(collection))
    client.itemPages = async function* () {
      yield { collection, items: [], isChanged: false }
    }
    const message =
      'a stream of 1,200,000 entries is too large for one value; use the command items'
    await expect(run('get k', client)).rejects.toThrow(message)
    const shown = showValue({ value: undefined, error: omittedError(collection), collection })
    expect(shown).toEqual({ text: '(a stream of 1,200,000 entries)', json: { collection } })
  })
})
