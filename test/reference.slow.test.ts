import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CLIENT_OPTIONS } from '../packages/client/src/options'
import { type Item, readApi } from '../scripts/reference/api'
import { renderPages } from '../scripts/reference/pages'

/** The generated reference, and the SDK's public types that it is made from. Needs a build. */

const FOLDER = join(__dirname, '..', 'docs', 'reference')
const pages = renderPages()

test.each([...pages.keys()])('reference: %s: matches the sources', (page) => {
  const lines = readFileSync(join(FOLDER, page), 'utf8').split(/\r?\n/)
  const wanted = pages.get(page)!.split('\n')
  const at = [...wanted, undefined].findIndex((line, i) => line !== lines[i])
  const stale = `${page}:${at + 1} is out of date. Run: npm run reference`
  expect(at < 0 ? '' : stale).toBe('')
})

test("reference: the SDK's folder: has only generated pages", () => {
  const files = readdirSync(join(FOLDER, 'sdk'))
  expect(files.filter((file) => !pages.has(`sdk/${file}`))).toEqual([])
})

describe("reference: the SDK's public types", () => {
  const api = readApi('client')
  const items = [...api.values()]
  const membersOf = ({ name, variants }: Item) =>
    variants.flat().map((member) => ({ ...member, name: `${name}.${member.name}` }))
  const all = items.flatMap((item) => [item, ...membersOf(item)])

  test('every export and member: has a comment', () => {
    expect(all.length).toBeGreaterThan(800)
    expect(all.filter(({ isDocumented }) => !isDocumented).map(({ name }) => name)).toEqual([])
  })

  test('every type that they refer to: is exported', () => {
    const hidden = all.flatMap(({ name, uses }) =>
      uses.filter((used) => !api.has(used)).map((used) => `${name} refers to ${used}`),
    )
    expect(hidden).toEqual([])
  })

  test('internal classes: are not exported', () => {
    const internal = ['Dispatcher', 'ConnectionPool', 'Session', 'Caller', 'ViewEngine']
    expect(internal.filter((name) => api.has(name))).toEqual([])
  })

  test("the client's calls: have an example, but for a few simple ones", () => {
    const calls = api.get('CassioClient')!.variants[0]!.filter(({ isCall }) => isCall)
    const without = calls.filter(({ doc }) => doc.examples.length === 0).map(({ name }) => name)
    expect(without).toEqual([
      ...['connect', 'disconnect', '[Symbol.asyncDispose]', 'off'],
      ...['clusterMap', 'deleteAll'],
    ])
  })

  test("the client's options: their comments have the default and limits that are in force", () => {
    const options = api.get('ClientOptions')!.variants[0]!
    expect(options.map(({ name }) => name).sort()).toEqual(Object.keys(CLIENT_OPTIONS).sort())
    for (const [name, row] of Object.entries(CLIENT_OPTIONS)) {
      if (row.type !== 'integer') continue
      const show = name.includes('Bytes') ? inUnits : (each: number) => each.toLocaleString('en')
      const comment = options.find((each) => each.name === name)!.doc.text.replaceAll('\n', ' ')
      expect(comment).toContain(
        `${show(row.min)} to ${show(row.max)}; default ${show(row.default)}.`,
      )
    }
  })
})

function inUnits(bytes: number): string {
  const power = Math.floor(Math.log2(bytes) / 10)
  return `${bytes / 1024 ** power} ${['bytes', 'KiB', 'MiB', 'GiB'][power]}`
}
