import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROUTE_NEEDS } from '../packages/kv/src/cluster/access/needs/http'
import { REDIS_NEEDS } from '../packages/kv/src/cluster/access/needs/redis'
import { VERB_NEEDS } from '../packages/kv/src/cluster/access/needs/verbs'
import { callNeeds } from './call-needs'

const PAGE = join(__dirname, '..', 'docs/reference/permissions.md')
const PROTOCOLS = { Redis: REDIS_NEEDS, HTTP: ROUTE_NEEDS, cassio: VERB_NEEDS }

/** Lists a protocol's requests by what they need. */
function section([protocol, needs]: [string, object]): string {
  const requests = new Map<string, string[]>()
  for (const [name, need] of Object.entries(needs)) {
    const term = [need].flat().join(', then ')
    const shown = protocol === 'Redis' ? name.replace('|', ' ').toUpperCase() : name
    requests.set(term, [...(requests.get(term) ?? []), `\`${shown}\``])
  }
  const lines = [...requests].map(([term, names]) => `- **${term}**: ${names.sort().join(', ')}\n`)
  return `### ${protocol}\n\n${lines.sort().join('')}`
}

// The tests of each protocol fail for a command, route or verb without a row.
test('permissions: the page has the table that nodes use (CASSIO_UPDATE=1 writes it)', async () => {
  const page = readFileSync(PAGE, 'utf8')
  const sections = Object.entries({ ...PROTOCOLS, SDK: await callNeeds() }).map(section)
  const wanted = page.slice(0, page.indexOf('### ')) + sections.join('\n')
  if (process.env.CASSIO_UPDATE === '1') writeFileSync(PAGE, wanted)
  expect(readFileSync(PAGE, 'utf8')).toBe(wanted)
})
