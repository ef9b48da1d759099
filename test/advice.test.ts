/**
 * Every advice of a refused start, of a problem in the status, and of the page on disasters needs a
 * test that follows it. Such a test quotes the advice with `heed` or `heedSection`.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { patternOf, readDisasters } from './advice/heed'

const ROOT = join(__dirname, '..')
const PACKAGES = ['kv', 'redis', 'tables', 'server', 'cli']
/** The code that starts a node, or finds problems. */
const ADVISING_PATH =
  /^packages\/(kv\/src\/(node|cluster\/(health|topology|members\/recovery))|cli\/src\/lanes)\b/
const ADVISING_CODE = /\bFinding\b|readonly advice: string|^(export )?const (CLOCK_)?ADVICE\b/m
/** Messages begin in lower case, and advice with a capital. These words begin a mere statement. */
const STATEMENT =
  /^(An?|All|Any|Files|It|Its|Once it|The|They|This|These|Those) |^[^A-Z]|^\S*$|^[A-Z]{2}/
/** A message may end with advice. */
const IN_MESSAGE = /[:;,] (?:or )?((?:give|move|restart|run|start|stop|type|upgrade|use)\b.*)/

/** Advice that no test follows, by file or by sentence, with the reason. */
const EXEMPT: Readonly<Record<string, string>> = {
  'packages/kv/src/node/pass-time.ts': 'It refuses requests.',
  'packages/kv/src/cluster/topology/feature-gate.ts': 'It refuses requests, and old programs.',
  'Lower that first, by the version before: cassio members --rf …': 'It needs that version.',
  'Use --cores 1 or --cores auto.': 'It needs another system than Linux.',
  'Mount or link lanes/N/… too, before the lanes get data.': 'It needs a second file system.',
  'Add nodes.': 'It needs an hour of more deletes than the sweep can handle.',
}

function filesIn(folder: string): string[] {
  const names = readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
  const paths = names.map((name) => `${folder}/${name}`.replaceAll('\\', '/'))
  return paths.filter((path) => path.endsWith('.ts'))
}

const read = (path: string) => readFileSync(join(ROOT, path), 'utf8')

/** Returns the sentences of a source's strings that say what to do. `…` stands for `${value}`. */
function adviceIn(source: string): string[] {
  let code = source.replace(/^\s*(\/\*|\*|\/\/).*$/gm, '')
  for (let before = ''; before !== code; ) {
    before = code
    code = code.replace(/\$\{(?:[^{}]|(?<!\$)\{[^{}]*\})*\}/g, '…')
  }
  const strings = code.matchAll(/(?:(['"`])(?:(?!\1).)*\1(?: \+\s+(?=['"`]))?)+/g)
  return [...strings]
    .map(([parts]) =>
      parts
        .replace(/['"`] \+\s+['"`]/g, '')
        .slice(1, -1)
        .replace(/ $/, ' …'),
    )
    .flatMap((text) => text.split(/(?<=\.|^…) /))
    .flatMap((text) => (STATEMENT.test(text) ? (IN_MESSAGE.exec(text)?.[1] ?? []) : text))
}

const tests = ['test', ...PACKAGES.map((name) => `packages/${name}/test`)]
  .flatMap(filesIn)
  .filter((path) => path.endsWith('.test.ts'))
  .map(read)
  .filter((source) => source.includes('heed'))
  .join('\n')

function quotedBy(name: string): string[] {
  const calls = tests.matchAll(new RegExp(`\\b${name}\\(\\s*(['"])(.+?)\\1[,)]`, 'g'))
  return [...calls].map((call) => call[2]!)
}

test('advice: of starts and problems: a test follows each sentence', () => {
  const found = PACKAGES.map((name) => `packages/${name}/src`)
    .flatMap(filesIn)
    .flatMap((path) => {
      const source = read(path)
      if (!ADVISING_PATH.test(path) && !ADVISING_CODE.test(source)) return []
      return adviceIn(source).map((text) => ({ path, text }))
    })
  const sentences = [...new Set(found.map(({ text }) => text))]
  // A quote counts for one sentence at most, or it could cover a new one.
  const followed = quotedBy('heed').flatMap((quote) => {
    const fits = sentences.filter((text) => new RegExp(`^${patternOf(quote)}$`).test(text))
    return fits.length === 1 ? fits : quote
  })
  const unfollowed = found
    .filter(({ text }) => !followed.includes(text))
    .map(({ path, text }) => (path in EXEMPT ? path : text))
  expect([...new Set(unfollowed)].sort()).toEqual(Object.keys(EXEMPT).sort())
})

test('advice: of the page on disasters: a test follows each section', () => {
  expect(new Set(quotedBy('heedSection'))).toEqual(new Set(readDisasters().keys()))
})

test('advice: it is found in joined strings, in templates, and at the end of messages', () => {
  const source = [
    "// Skip 'A comment too.'",
    "const advice = 'The node waits. Start ' +",
    '  `$' + "{names.map(({ id }) => id).join(', ')} again. Then wait.`",
    "throw new Error('it has no data: start it with --join')",
  ].join('\n')
  expect(adviceIn(source)).toEqual(['Start … again.', 'Then wait.', 'start it with --join'])
})
