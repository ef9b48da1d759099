import { main } from '../../src/main'
import { ExitCode } from '../../src/process/exit-codes'
import { VERBS } from '../../src/verbs'
import { fakeIo } from '../fake-io'

async function manPage(): Promise<string> {
  const io = fakeIo()
  expect(await main(['--man-page'], io)).toBe(ExitCode.ok)
  return io.out()
}

/** What `man` would show, without its looks. */
function plain(page: string): string {
  return page
    .replaceAll(/\\f[BIR]/g, '')
    .replaceAll('\\-', '-')
    .replaceAll('\\&', '')
}

describe('man page', () => {
  test('it has all commands, with their options and examples', async () => {
    const page = plain(await manPage())
    const names = VERBS.map(({ name, alias }) => (alias === undefined ? name : `${name}, ${alias}`))
    for (const name of [
      'node',
      'cluster start',
      'shell',
      'agent',
      'agent status',
      'cluster stop',
      ...names,
    ]) {
      expect(page).toMatch(new RegExp(`^\\.SS ${name}$`, 'm'))
    }
    expect(page).toContain('\n--memory-bytes-max SIZE\n')
    expect(page).toContain('(env: CASSIO_MEMORY_BYTES_MAX)')
    for (const example of VERBS.flatMap(({ examples }) => examples)) {
      expect(page).toContain(`\ncassio ${example.replaceAll('\\', '\\e')}\n`)
    }
    for (const section of ['NAME', 'SYNOPSIS', 'EXAMPLES', 'EXIT CODES', 'ENVIRONMENT', 'FILES']) {
      expect(page).toMatch(new RegExp(`^\\.SH ${section}$`, 'm'))
    }
  })

  test('options of many commands are described once', async () => {
    const page = plain(await manPage())
    expect(page.split('\n--secret-file PATH\n')).toHaveLength(2)
  })

  test('no text is taken for a request of troff', async () => {
    const requests = (await manPage()).match(/^[.'].*/gm) ?? []
    const known = /^\.(TH|nh|ad|SH|SS|PP|TP|br|nf|fi|I)( |$)/
    expect(requests.filter((line) => !known.test(line))).toEqual([])
  })
})
