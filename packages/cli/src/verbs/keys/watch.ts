import { invalid, parseWatchConsistency, WATCH_CONSISTENCIES } from '@cassiopeia/protocol'
import { renderStamp } from '../../output/explain'
import { renderValue, showValue, toJson } from '../../output/value'
import { textOrBytes } from '../../shell/parse'
import type { Verb } from '../verb'

export const watch: Verb = {
  name: 'watch',
  summary: 'print changes as they happen',
  operands: [{ name: 'PREFIX', optional: true }],
  options: [
    { name: 'key', value: 'KEY', isData: true, summary: 'only changes of this key' },
    { name: 'from', value: 'PLACE', summary: 'continue after the place of an earlier change' },
    { name: 'limit', value: 'N', summary: 'stop after this many changes' },
    {
      name: 'consistency',
      value: 'LEVEL',
      summary: 'QUORUM, the default, follows the home datacenters; LOCAL_QUORUM follows yours',
      choices: WATCH_CONSISTENCIES,
    },
    { name: 'entry', summary: 'also print the stamp and the place of each change' },
  ],
  examples: ['watch user:', 'watch --key config', 'watch --json'],
  notes:
    'Prints one change per line: key, tab, and the new value or (deleted). The watch continues when nodes fail; if ' +
    'changes may be missing, it says so. Press Ctrl-C to end it. With --timeout-ms, an outage of that length ends it.',
  takesConsistency: false,
  takesKeyspace: true,
  endsInOrder: true,
  endsByInterrupt: true,
  async run({ connect, input, request, print, note }) {
    const limit = input.wholeNumber('limit', 1, Number.MAX_SAFE_INTEGER) ?? Infinity
    const [prefix] = input.operands
    const key = input.data('key')
    if (prefix !== undefined && key !== undefined) throw invalid('give PREFIX or --key, not both')
    const from = input.text('from')
    const consistency = input.parsed('consistency', parseWatchConsistency)
    const client = await connect()
    const { timeoutMs, signal } = request
    const events = client.watch({
      signal,
      keyEncoding: 'buffer',
      onProblem: ({ code, message }) =>
        note(
          `waiting for ${code === 'CASSIO_UNAUTHORIZED' ? 'new credentials' : 'the cluster'}: ${message}`,
          { type: 'problem', code, message },
        ),
      ...(timeoutMs !== undefined && { timeoutMs }),
      ...(prefix !== undefined && { prefix }),
      ...(key !== undefined && { key }),
      ...(from !== undefined && { from }),
      ...(consistency !== undefined && { consistency }),
    })
    let count = 0
    for await (const event of untilInterrupted(events, signal)) {
      const { cursor: place } = event
      if (event.type === 'gap') {
        note(`changes may be missing here: ${event.reason}`, {
          type: 'gap',
          reason: event.reason,
          place,
        })
        continue
      }
      const name = textOrBytes(event.key)
      const { text, json } =
        event.type === 'set' ? showValue(event) : { text: '(deleted)', json: {} }
      const more = input.flag('entry') ? `\t${renderStamp(event.stamp)}\t${place}` : ''
      await print(`${renderValue(name)}\t${text}${more}`, {
        type: event.type,
        key: toJson(name),
        ...json,
        stamp: event.stamp,
        place,
      })
      count += 1
      if (count >= limit) break
    }
    return 'found'
  },
}

/** Yields the events, and ends without an error if the user interrupts the watch. */
async function* untilInterrupted<Event>(
  events: AsyncIterable<Event>,
  signal: AbortSignal,
): AsyncGenerator<Event> {
  try {
    yield* events
  } catch (error) {
    if (!signal.aborted) throw error
  }
}
