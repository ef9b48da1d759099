import type { WatchEvent } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { main } from '../../../src/main'
import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb, type VerbHost } from '../../../src/verbs/run'
import { FakeClient, STAMP } from '../../fake-client'
import { fakeIo } from '../../fake-io'

const place = 'p1'
const EVENTS: readonly WatchEvent<unknown, Buffer>[] = [
  { type: 'set', key: Buffer.from('a'), value: 'x\u001b', stamp: STAMP, cursor: place },
  { type: 'gap', reason: 'nodes have begun anew', cursor: place },
  { type: 'delete', key: Buffer.from([0xff]), stamp: STAMP, cursor: place },
]

function hostOf(client: FakeClient, out: string[], notes: string[] = []): VerbHost {
  return {
    client,
    connected: Promise.resolve(),
    style: plainStyle,
    progress: { show: () => {}, clear: () => {} },
    note: (text) => notes.push(text),
    write: async (bytes) => {
      out.push(String(bytes))
    },
    readFile: () => Promise.reject(new Error('none')),
  }
}

async function run(line: string) {
  const client = new FakeClient()
  client.watched = EVENTS
  const [, ...words] = splitWords(line)
  const out: string[] = []
  const notes: string[] = []
  const input = parseArguments(findVerb('watch')!, words)
  await runVerb(input, hostOf(client, out, notes), new AbortController().signal)
  return { text: out.join(''), notes, options: client.calls.at(-1)?.[1] }
}

describe('verbs: watch', () => {
  test('watch: a line for each change; gaps go to standard error', async () => {
    const { text, notes, options } = await run('watch user:')
    expect(text).toBe('"a"\t"x\\u001b"\nb"\\xff"\t(deleted)\n')
    expect(notes.join()).toContain('may be missing here: nodes have begun anew')
    expect(options).toMatchObject({ prefix: 'user:' })
    expect((await run('watch --limit 1')).text).toBe('"a"\t"x\\u001b"\n')
    const [line] = (await run('watch --key a --from p0 --json')).text.split('\n')
    expect(JSON.parse(line!)).toMatchObject({ type: 'set', key: 'a', stamp: STAMP, place })
  })

  test('watch: an interrupt ends it, and is no error', async () => {
    const aborter = new AbortController()
    const client = new FakeClient()
    const out: string[] = []
    client.watch = async function* () {
      yield EVENTS[0]!
      aborter.abort()
      throw new CassioError('CASSIO_ABORTED', 'the watch was aborted')
    }
    const finding = await runVerb(
      parseArguments(findVerb('watch')!, []),
      hostOf(client, out),
      aborter.signal,
    )
    expect([finding, out]).toEqual(['found', ['"a"\t"x\\u001b"\n']])
  })

  test('watch: PREFIX and --key: refused', async () => {
    const io = fakeIo()
    expect(await main(['watch', 'a', '--key', 'b'], io)).toBe(2)
    expect(io.err()).toContain('not both')
  })
})
