import { createHash } from 'node:crypto'
import { withCluster } from '../../packages/kv/test/node/support'
import { ask } from '../../packages/server/test/protocols/http/http-client'

const { buildConsole } = require('../../scripts/console') as { buildConsole(): unknown }

/** What any browser gets, and what it lets run. */
describe('console: page', () => {
  beforeAll(() => {
    buildConsole()
  })

  test('console: the page: is public and self-contained, and allows no other script', async () => {
    const options = { nodes: 1, seed: 'console', node: { secret: 'a secret' } }
    await withCluster(options, async (cluster) => {
      const { status, headers, body } = await ask(cluster, 'GET', '/')
      expect([status, headers['content-type']]).toEqual([200, 'text/html; charset=utf-8'])
      const policy = new Map(
        headers['content-security-policy']!.split('; ').map((each) => {
          const [name, ...sources] = each.split(' ')
          return [name!, sources.join(' ')] as const
        }),
      )
      for (const [directive, element] of [
        ['script-src', 'script'],
        ['style-src', 'style'],
      ] as const) {
        const texts = [...body.matchAll(new RegExp(`<${element}>([^]*?)</${element}>`, 'g'))]
        expect(texts).toHaveLength(1)
        const hash = createHash('sha256').update(texts[0]![1]!, 'latin1').digest('base64')
        expect(policy.get(directive)).toBe(`'sha256-${hash}'`)
      }
      expect(Object.fromEntries(policy)).toMatchObject({
        'default-src': "'none'",
        'connect-src': "'self'",
        'frame-ancestors': "'none'",
        'require-trusted-types-for': "'script'",
      })
      expect(body).not.toMatch(/\s(src|on[a-z]+)="/)
      expect((await ask(cluster, 'HEAD', '/')).status).toBe(200)
    })
  })
})
