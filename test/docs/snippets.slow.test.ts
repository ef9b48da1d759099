import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { parseAllDocuments } from 'yaml'
import { CLIENT_DEADLINES, Cleanup, freePorts } from '../integration/world'
import { byTier } from '../tiers'
import { inPlace, type Place } from './place'
import { checkTypes, runProgram } from './programs'
import { missingPrograms, Scripts } from './scripts'
import {
  FOLLOWED_PAGES,
  type Language,
  pages,
  parseSnippets,
  type Snippet,
  snippetsOf,
} from './snippets'

/** All code in the manual's pages is right: its types, and what it does on a cluster. */

const snippets = pages().flatMap(snippetsOf)
const missing = missingPrograms()
const cleanup = new Cleanup()
afterAll(() => cleanup.run())

function those(language: Language): [string, Snippet][] {
  return snippets
    .filter((snippet) => snippet.language === language && snippet.notRun === undefined)
    .filter(({ page }) => !FOLLOWED_PAGES.includes(page))
    .map((snippet) => [`${snippet.page}:${snippet.line}`, snippet])
}

/** Without those whose programs are not installed, and with a line that says so. */
function scriptsHere(): [string, Snippet][] {
  return those('sh').filter(([name, { code }]) => {
    const lacking = missing.filter((program) => code.includes(program))
    if (lacking.length > 0) process.stderr.write(`left out, without ${lacking}: ${name}\n`)
    return lacking.length === 0
  })
}

test('pages: comments beside a snippet: belong to it, on their lines', () => {
  const page = ['<!-- with: const a = 1 -->', '```ts', 'b()', '```', '<!-- then: c(', ') -->', '']
  const [snippet] = parseSnippets('a.md', page.join('\n'))
  expect(snippet).toMatchObject({
    line: 2,
    code: ' const a = 1\n\nb()\n\n c(\n)',
    notRun: undefined,
  })
  expect(() => parseSnippets('a.md', '<!-- not run: why -->\n')).toThrow('no snippet follows')
  expect(() => parseSnippets('a.md', '\n```cobol\n```\n')).toThrow('a.md:2: no test knows cobol')
})

test('pages: code that contacts servers other than ours: is not run', () => {
  const place = { contactPoints: ['127.0.0.1:12345'], freePort: 23456, folder: '' }
  expect(inPlace('curl localhost:9000/v1/keys', place)).toBe('curl 127.0.0.1:12345/v1/keys')
  expect(inPlace("listen: '127.0.0.1:9100'", place)).toBe("listen: '127.0.0.1:23456'")
  for (const code of ['redis://10.0.0.5:6379', 'localhost:6379', 'ping 10.0.0.1', 'https://a.b/']) {
    expect(() => inPlace(code, place)).toThrow('not run')
  }
})

test('pages: programs: compile in strict mode', async () => {
  expect(await checkTypes(snippets.filter(({ language }) => language === 'ts'))).toBe('')
})

describe('pages: on a cluster', () => {
  let client: CassioClient
  let place: Place
  let scripts: Scripts

  beforeAll(async () => {
    const cluster = await startCluster({ node: byTier({ partitionBits: 10, sync: 'none' }, {}) })
    cleanup.add(() => cluster.close())
    const { contactPoints } = cluster
    client = new CassioClient({ contactPoints, ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    place = { contactPoints, freePort: await freePorts(1), folder: await cleanup.directory() }
    scripts = new Scripts(place)
    const before = process.cwd()
    process.chdir(place.folder)
    cleanup.add(() => process.chdir(before))
  })

  // With a shared port, `fetch` could use a connection that the program before has just closed.
  test.each(those('ts'))('%s: does what it says', async (_, snippet) =>
    runProgram(snippet, client, { ...place, freePort: await freePorts(1) }),
  )
  test.each(scriptsHere())('%s: no command fails', (_, snippet) => scripts.run(snippet))
})

test.each(those('json'))('%s: is JSON', (_, { code }) => {
  for (const line of code.trim().split('\n')) expect(JSON.parse(line)).toEqual(expect.anything())
})

test.each(those('yaml'))('%s: is YAML', (_, { code }) => {
  for (const { errors } of parseAllDocuments(code)) expect(errors).toEqual([])
})
