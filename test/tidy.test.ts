import { readdirSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname, join, relative as nativeRelative, resolve, sep } from 'node:path'
import { ERROR_CODES } from '@cassiopeia/protocol'

const root = resolve(__dirname, '..')

/** The tables below join paths with '/', also on Windows. */
const relative = (from: string, to: string) => nativeRelative(from, to).replaceAll(sep, '/')

/** The packages that each package may import. */
const IMPORTS: Readonly<Record<string, readonly string[]>> = {
  env: [],
  protocol: [],
  placement: ['protocol'],
  raft: [],
  collections: ['protocol'],
  cql: ['env', 'protocol'],
  files: ['env', 'protocol'],
  bucket: ['env', 'protocol'],
  mirror: ['env', 'protocol'],
  sql: ['env', 'mirror', 'protocol'],
  storage: ['env', 'protocol'],
  lua: ['env', 'protocol'],
  kv: ['collections', 'env', 'placement', 'protocol', 'raft', 'storage'],
  redis: ['collections', 'env', 'kv', 'lua', 'placement', 'protocol', 'storage'],
  tables: ['cql', 'env', 'kv', 'placement', 'protocol', 'storage'],
  server: [
    'bucket',
    'collections',
    'cql',
    'env',
    'files',
    'kv',
    'mirror',
    'placement',
    'protocol',
    'redis',
    'sql',
    'storage',
    'tables',
  ],
  client: ['env', 'files', 'mirror', 'placement', 'protocol', 'sql'],
  agent: ['client', 'env', 'mirror', 'protocol'],
  backup: ['bucket', 'client', 'collections', 'cql', 'env', 'files', 'placement', 'protocol'],
  transfer: ['backup', 'client', 'collections', 'cql', 'env', 'protocol', 'sql'],
  console: ['protocol'],
  cli: [
    'agent',
    'backup',
    'bucket',
    'client',
    'cql',
    'env',
    'placement',
    'protocol',
    'server',
    'transfer',
  ],
}

/** How many names the layers may use of `kv`. Lower it when an export goes; do not raise it. */
const KV_EXPORTS_MAX = 250

/** A newcomer cannot survey a folder with more files than this. Subfolders do not count. */
const FOLDER_FILES_MAX = 35

/** The subfolders of a folder, and then the folder itself, whose files put them together. */
const within = (folder: string, parts: readonly string[]): string[] => [
  ...parts.map((part) => `${folder}/${part}`),
  folder,
]

const under = (folder: string, parts: readonly string[]): string[] =>
  parts.map((part) => `${folder}/${part}`)

/** The folders of a node's packages from the bottom. A folder imports only from those before it. */
const FOLDERS: Readonly<Record<string, readonly string[]>> = {
  kv: [
    ...under('base', ['common', 'telemetry', 'transport', 'clock']),
    ...under('cluster', [
      ...['topology', 'gossip', 'access/needs', 'access'],
      ...within('members', ['rebalance', 'backups', 'plan', 'autopilot']),
      'health',
    ]),
    ...under('replication', [
      ...['statement-copies', 'replica', 'hints', 'statement-copies/tails', 'repair'],
      'large-collections',
      ...within('paxos', ['operations', 'common', 'steps', 'proposer', 'home', 'acceptor']),
      ...[
        'transactions',
        'coordinator/admission',
        'coordinator',
        'coordinator/scans',
        'streaming',
        'watch',
      ],
    ]),
    ...under('services', ['reports', 'diagnostics', 'traces', 'keys', 'keyspaces', 'collections']),
    'protocols/native',
    'node',
  ],
  redis: [
    ...['protocol', 'arguments', 'pubsub', 'watching', '.'],
    ...within('commands', [
      ...['common', 'lists', 'sorted-sets', 'strings', 'server', 'connection', 'keys'],
      ...['blocking', 'sets', 'streams', 'scripting', 'acl'],
    ]),
    'layers',
  ],
  tables: [
    ...['schema', 'rows', 'conditions', 'restore', 'sizes', 'sweep', 'indexes', 'indexes/vectors'],
    '.',
    ...within('cql', ['system']),
    'layers',
  ],
  server: [
    ...under('services', [
      'mirrors',
      'files',
      'bucket',
      'leases',
      'stored',
      'cuts',
      'sql/thread',
      'sql',
    ]),
    ...within('protocols/http', ['exchange', 'routes', 'files']),
    ...['layers', 'testing'],
  ],
}

/** Files that decide and must stay pure; a folder stands for all of its files. */
const PURE = [
  'packages/agent/src/agent/status.ts',
  'packages/agent/src/checks/check.ts',
  'packages/agent/src/consul/admission.ts',
  'packages/agent/src/consul/fields.ts',
  'packages/agent/src/consul/forms.ts',
  'packages/agent/src/consul/registration-form.ts',
  'packages/agent/src/consul/session-form.ts',
  'packages/agent/src/copies/indexes.ts',
  'packages/agent/src/copies/versions.ts',
  'packages/agent/src/locks/lock-rule.ts',
  'packages/agent/src/locks/records.ts',
  'packages/agent/src/dns/message.ts',
  'packages/agent/src/dns/resolve.ts',
  'packages/agent/src/services/definition.ts',
  'packages/agent/src/catalog/catalog.ts',
  'packages/agent/src/catalog/records.ts',
  'packages/agent/src/render/data.ts',
  'packages/agent/src/render/quote.ts',
  'packages/agent/src/render/rollout.ts',
  'packages/agent/src/render/verdict.ts',
  'packages/kv/src/cluster/access/edit-access.ts',
  'packages/kv/src/cluster/access/needs',
  'packages/kv/src/cluster/access/parse-edit.ts',
  'packages/cli/src/scaler/next-step.ts',
  'packages/cli/src/settings/parse-settings.ts',
  'packages/transfer/src/common/key-set.ts',
  'packages/transfer/src/formats/lines.ts',
  'packages/transfer/src/formats/rows.ts',
  'packages/protocol/src',
  'packages/placement/src',
  'packages/raft/src',
  'packages/collections/src',
  'packages/cql/src/common',
  'packages/cql/src/rows/hides.ts',
  'packages/cql/src/rows/merge-row.ts',
  'packages/cql/src/rows/sweep',
  'packages/cql/src/rows/write-cells.ts',
  'packages/cql/src/schema',
  'packages/cql/src/syntax',
  'packages/cql/src/terms',
  'packages/cql/src/types',
  'packages/cql/src/wire',
  'packages/files/src/file-keys.ts',
  'packages/files/src/layout.ts',
  'packages/files/src/records.ts',
  'packages/mirror/src/entries.ts',
  'packages/mirror/src/mirror-core.ts',
  'packages/mirror/src/stream-decoder.ts',
  'packages/sql/src/live/live-result.ts',
  'packages/sql/src/live/row-plan.ts',
  'packages/sql/src/rows.ts',
  'packages/sql/src/schema/plan-schema.ts',
  'packages/sql/src/view/hold-back.ts',
  'packages/storage/src/batch-reader.ts',
  'packages/storage/src/memtable',
  'packages/storage/src/commit-log/format.ts',
  'packages/storage/src/compaction',
  'packages/storage/src/digest',
  'packages/storage/src/engine/compact/install.ts',
  'packages/storage/src/engine/read/lookup.ts',
  'packages/storage/src/file-names.ts',
  'packages/storage/src/engine/write/throttle.ts',
  'packages/storage/src/engine/versions/version.ts',
  'packages/storage/src/manifest/format.ts',
  'packages/storage/src/table/writer/block-builder.ts',
  'packages/storage/src/table/block.ts',
  'packages/storage/src/table/filters/bloom-filter.ts',
  'packages/storage/src/table/filters/beginnings.ts',
  'packages/storage/src/table/filters/filter-pieces.ts',
  'packages/storage/src/table/format.ts',
  'packages/storage/src/table/index-piece.ts',
  'packages/storage/src/table/filters/outline.ts',
  'packages/storage/src/table/top-index.ts',
  'packages/storage/src/table/filters/locator.ts',
  'packages/storage/src/table/separators.ts',
  'packages/storage/src/table/table-index.ts',
  'packages/server/src/protocols/http/exchange/conditions.ts',
  'packages/server/src/protocols/http/exchange/credentials.ts',
  'packages/server/src/protocols/http/exchange/cross-site.ts',
  'packages/server/src/protocols/http/files/file-headers.ts',
  'packages/server/src/protocols/http/health.ts',
  'packages/server/src/protocols/http/exchange/media-types.ts',
  'packages/server/src/protocols/http/open-api.ts',
  'packages/server/src/protocols/http/exchange/parameters.ts',
  'packages/server/src/protocols/http/exchange/problem.ts',
  'packages/redis/src/client-state.ts',
  'packages/redis/src/arguments/command-arguments.ts',
  'packages/redis/src/protocol/reply-errors.ts',
  'packages/redis/src/arguments/expiry-time.ts',
  'packages/redis/src/arguments/glob.ts',
  'packages/redis/src/protocol/inline-request.ts',
  'packages/redis/src/protocol/reply-order.ts',
  'packages/redis/src/protocol/request-reader.ts',
  'packages/redis/src/arguments/set-options.ts',
  'packages/redis/src/commands/common/unsupported.ts',
  'packages/kv/src/replication/hints/hint-format.ts',
  'packages/kv/src/replication/hints/gathered-batch.ts',
  'packages/kv/src/replication/streaming/comparison-set.ts',
  'packages/kv/src/replication/streaming/moving-partitions.ts',
  'packages/kv/src/replication/replica/repair-cutoffs.ts',
  'packages/kv/src/replication/repair/entries.ts',
  'packages/kv/src/replication/coordinator/write-core.ts',
  'packages/kv/src/replication/coordinator/read-core.ts',
  'packages/kv/src/replication/coordinator/contention.ts',
  'packages/kv/src/base/clock/hybrid-clock.ts',
  'packages/kv/src/base/clock/stamp-time.ts',
  'packages/kv/src/replication/coordinator/deadline-wheel.ts',
  'packages/kv/src/base/clock/clock-watch.ts',
  'packages/kv/src/cluster/gossip/gossip-core.ts',
  'packages/kv/src/cluster/gossip/phi-accrual.ts',
  'packages/kv/src/cluster/gossip/endpoint-state.ts',
  'packages/kv/src/cluster/topology/founding-core.ts',
  'packages/kv/src/cluster/topology/feature-level-core.ts',
  'packages/kv/src/base/transport/protocol-of.ts',
  'packages/kv/src/replication/watch/change-votes.ts',
  'packages/kv/src/replication/watch/feed-scope.ts',
  'packages/kv/src/replication/watch/filter.ts',
  'packages/kv/src/replication/watch/freshness.ts',
  'packages/kv/src/replication/watch/cursor.ts',
  'packages/kv/src/replication/watch/recorder.ts',
  'packages/client/src/dispatch/call-core.ts',
  'packages/client/src/dispatch/call-kind.ts',
  'packages/client/src/dispatch/order/call-queue.ts',
  'packages/client/src/dispatch/retry-policy.ts',
  'packages/client/src/dispatch/routing-policy.ts',
  'packages/client/src/transactions/group-draft.ts',
  'packages/client/src/transactions/group-order.ts',
]

const IMPURE =
  /\b(async|await)\b|\bnew Date\b(?!\([\w(])|\bDate\.(?!UTC\b)|\bMath\.random\b|\bperformance\b|\bset(Timeout|Interval|Immediate)\b|\bprocess\./

function filesUnder(path: string, endings = ['.ts', '.tsx']): string[] {
  if (!statSync(path).isDirectory()) return [path]
  return readdirSync(path).flatMap((name) => {
    if (name === 'node_modules' || name === 'dist') return []
    const child = join(path, name)
    if (statSync(child).isDirectory()) return filesUnder(child, endings)
    return endings.some((ending) => name.endsWith(ending)) ? [child] : []
  })
}

function sources(name: string): string[] {
  return filesUnder(join(root, 'packages', name, 'src'))
}

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '$1')
}

function importsOf(file: string): string[] {
  const text = withoutComments(readFileSync(file, 'utf8'))
  const pattern = /(?:from\s+|import\s*\(\s*|import\s+|require(?:\.resolve)?\(\s*)'([^']+)'/g
  return [...text.matchAll(pattern)].map((match) => match[1]!)
}

/** The files of its own package that a file imports at its top; lazy `require`s are left out. */
function filesImportedBy(file: string): string[] {
  const text = withoutComments(readFileSync(file, 'utf8'))
  const pattern = /^(?:import|export) (?:type )?(?:\{[^}]*\}|[^'\n]*) from '(\.[^']*)'/gm
  return [...text.matchAll(pattern)].flatMap(([, target]) => {
    const path = resolve(file, '..', target!)
    return [`${path}.ts`, `${path}.tsx`, join(path, 'index.ts')].filter(exists)
  })
}

/**
 * Searches depth first. @returns a circle for each import that leads back into the search's path.
 */
function circlesIn(files: readonly string[]): string[][] {
  const circles: string[][] = []
  const visited = new Set<string>()
  const visit = (file: string, path: readonly string[]): void => {
    if (path.includes(file)) circles.push(path.slice(path.indexOf(file)))
    if (visited.has(file)) return
    visited.add(file)
    for (const next of filesImportedBy(file)) visit(next, [...path, file])
  }
  for (const file of files) visit(file, [])
  return circles.map((circle) => circle.map((file) => relative(root, file)))
}

const readJson = (path: string) => JSON.parse(readFileSync(join(root, path), 'utf8'))

describe('tidy', () => {
  test('tidy: packages: the workspaces, the compiler and this test know the same ones', () => {
    const folders = Object.keys(IMPORTS)
      .map((name) => `packages/${name}`)
      .sort()
    const references: { path: string }[] = readJson('tsconfig.json').references
    expect([...readJson('package.json').workspaces].sort()).toEqual([...folders, 'scripts'])
    expect(references.map(({ path }) => path).sort()).toEqual(folders)
  })

  test("tidy: layers: none reads the coordinators' shared state", () => {
    const reads = /coordinator\.shared\b|\bshared\b[^=\n]*\} = [\w.]*coordinator\b/
    const files = ['redis', 'tables', 'server'].flatMap(sources)
    expect(files.filter((file) => reads.test(readFileSync(file, 'utf8')))).toEqual([])
  })

  test.each(Object.entries(IMPORTS))('tidy: imports of %s: only %j', (name, allowed) => {
    const files = sources(name)
    expect(files.length).toBeGreaterThan(0)
    for (const file of files) {
      for (const target of importsOf(file)) {
        const where = `${relative(root, file)} imports ${target}`
        const own = /^@cassiopeia\/([a-z]+)(\/.*)?$/.exec(target)
        if (own !== null) {
          expect([where, allowed.includes(own[1]!), own[2]]).toEqual([where, true, undefined])
        } else if (target.startsWith('.')) {
          const inside = !relative(join(root, 'packages', name, 'src'), resolve(file, '..', target))
          const escapes = relative(join(root, 'packages', name), resolve(file, '..', target))
          expect([where, inside || !escapes.startsWith('..')]).toEqual([where, true])
        }
      }
    }
  })

  test('tidy: the index of kv: names each export, has no more than before, and none is unused', () => {
    const index = withoutComments(readFileSync(join(root, 'packages/kv/src/index.ts'), 'utf8'))
    const namesIn = (text: string, lists: RegExp) =>
      [...text.matchAll(lists)].flatMap(
        ([, list]) => list!.replaceAll(/\btype /g, '').match(/\w+/g)!,
      )
    const exported = namesIn(index, /\{([^}]*)\}/g)
    const layers = ['redis', 'tables', 'server']
      .flatMap(sources)
      .map((file) => readFileSync(file, 'utf8'))
    const used = new Set(namesIn(layers.join(''), /\{([^{}]*)\} from '@cassiopeia\/kv'/g))
    expect(index).not.toContain('export *')
    expect(exported.length).toBeLessThanOrEqual(KV_EXPORTS_MAX)
    expect(exported.filter((name) => !used.has(name))).toEqual([])
  })

  test.each(Object.entries(IMPORTS))(
    'tidy: README of %s: says what it may import',
    (name, allowed) => {
      const readme = readFileSync(join(root, 'packages', name, 'README.md'), 'utf8')
      const [, list] = /^It may import ([^.]*)\./m.exec(readme)!
      expect([...list!.matchAll(/`(\w+)`/g)].map(([, each]) => each)).toEqual(allowed)
    },
  )

  test('tidy: folders: none is crowded', () => {
    const counts = new Map<string, number>()
    for (const file of Object.keys(IMPORTS).flatMap(sources)) {
      const folder = relative(root, dirname(file))
      counts.set(folder, (counts.get(folder) ?? 0) + 1)
    }
    expect([...counts].filter(([, count]) => count > FOLDER_FILES_MAX)).toEqual([])
  })

  test.each(Object.entries(FOLDERS))('tidy: folders of %s: imports go down', (name, folders) => {
    const top = join(root, 'packages', name, 'src')
    const rankOf = (file: string) => {
      // These two export what all folders have.
      if (['index.ts', 'lazy.ts'].includes(relative(top, file))) return folders.length
      const folder = relative(top, dirname(file)) || '.'
      // A folder `stored` that is not listed belongs to its parent.
      const isOfParent = basename(folder) === 'stored' && !folders.includes(folder)
      return folders.indexOf(isOfParent ? dirname(folder) : folder)
    }
    const wrong: string[] = []
    for (const file of sources(name)) {
      if (rankOf(file) < 0) wrong.push(`the folder of ${relative(root, file)} is not in FOLDERS`)
      for (const target of importsOf(file).filter((each) => each.startsWith('.'))) {
        const path = resolve(file, '..', target)
        // A folder's own name stands for its index.ts.
        const to = rankOf(exists(`${path}.ts`) ? `${path}.ts` : join(path, 'index.ts'))
        if (to > rankOf(file)) wrong.push(`${relative(root, file)} imports ${target}`)
      }
    }
    expect(wrong).toEqual([])
  })

  test('tidy: no `new (require(…) as …)`, whose parentheses the compiler drops', () => {
    const files = Object.keys(IMPORTS).flatMap((name) => sources(name))
    expect(files.filter((file) => /new \(\s*require\(/.test(readFileSync(file, 'utf8')))).toEqual(
      [],
    )
  })

  test('tidy: CQL and other lazy code: a node starts without loading it', () => {
    const loaded = new Set([join(root, 'packages/server/src/index.ts')])
    const eager: string[] = []
    for (const file of loaded) {
      const text = withoutComments(readFileSync(file, 'utf8'))
      const pattern = /^(?:import|export) (?:\{[^}]*\}|\*) from '([^']*)'/gm
      for (const [, target] of text.matchAll(pattern)) {
        if (target === '@cassiopeia/cql') eager.push(relative(root, file))
        const own = /^@cassiopeia\/(kv|redis|tables)$/.exec(target!)?.[1]
        const path = own ? join(root, 'packages', own, 'src') : resolve(file, '..', target!)
        for (const next of [`${path}.ts`, join(path, 'index.ts')].filter(exists)) loaded.add(next)
      }
    }
    expect(loaded).toContain(join(root, 'packages/tables/src/cql/cql-loader.ts'))
    expect(eager).toEqual([])
    const lazy = ['kv', 'redis', 'tables'].flatMap((name) => {
      const top = join(root, 'packages', name, 'src')
      return importsOf(join(top, 'lazy.ts')).map((target) => join(top, `${target}.ts`))
    })
    expect(lazy.filter((file) => loaded.has(file))).toEqual([])
  })

  test.each(Object.keys(IMPORTS))('tidy: files of %s: no circle, not even of types', (name) => {
    expect(circlesIn(sources(name))).toEqual([])
  })

  test.each(Object.keys(IMPORTS))('tidy: dependencies of %s: those that it imports', (name) => {
    const manifest = JSON.parse(
      readFileSync(join(root, 'packages', name, 'package.json'), 'utf8'),
    ) as { dependencies?: Record<string, string> }
    const used = new Set<string>()
    for (const file of sources(name)) {
      for (const target of importsOf(file)) {
        if (target.startsWith('.') || target.startsWith('node:')) continue
        used.add(
          target.startsWith('@') ? target.split('/').slice(0, 2).join('/') : target.split('/')[0]!,
        )
      }
    }
    expect(Object.keys(manifest.dependencies ?? {}).sort()).toEqual([...used].sort())
  })

  test('tidy: pure files: no time, randomness, promises or node modules', () => {
    // These hash, compress or compare.
    const allowedIn: Readonly<Record<string, readonly string[]>> = {
      'packages/protocol/src': ['node:crypto', 'node:util/types', 'node:zlib'],
      'packages/cql/src/schema': ['node:crypto', 'node:util'],
    }
    for (const path of PURE) {
      for (const file of filesUnder(join(root, path))) {
        const name = relative(root, file)
        const impure = IMPURE.exec(withoutComments(readFileSync(file, 'utf8')))?.[0]
        expect([name, impure]).toEqual([name, undefined])
        const modules = importsOf(file).filter((target) => target.startsWith('node:'))
        const stray = modules.filter((target) => !allowedIn[path]?.includes(target))
        expect([name, stray.filter((target) => target !== 'node:buffer')]).toEqual([name, []])
      }
    }
  })

  test('tidy: randomness: from the Random port only', () => {
    for (const name of Object.keys(IMPORTS).filter((each) => each !== 'env')) {
      for (const file of sources(name)) {
        const found = /Math\.random/.exec(withoutComments(readFileSync(file, 'utf8')))?.[0]
        expect([relative(root, file), found]).toEqual([relative(root, file), undefined])
      }
    }
  })

  test('tidy: two ranges of buffers: compared by compareRanges, which works in Deno', () => {
    const fiveArguments = /\.compare\((?:(?:[^,()]|\([^()]*\))+,){4}\s*[^\s)]/
    const files = Object.keys(IMPORTS).flatMap(sources)
    const found = files.filter((file) => fiveArguments.test(readFileSync(file, 'utf8')))
    expect(found.map((file) => relative(root, file))).toEqual([
      'packages/protocol/src/common/compare-ranges.ts',
    ])
  })

  test('tidy: modules: no mutable state outside instances', () => {
    for (const name of Object.keys(IMPORTS).filter((each) => each !== 'cli')) {
      for (const file of sources(name)) {
        const text = withoutComments(readFileSync(file, 'utf8'))
        const found = /^(?:export )?(?:let|var) .*$/m.exec(text)?.[0]
        expect([relative(root, file), found]).toEqual([relative(root, file), undefined])
      }
    }
  })

  test('tidy: durations in texts: rounded, by formatDuration', () => {
    for (const name of Object.keys(IMPORTS).filter((each) => !['env', 'console'].includes(each))) {
      for (const file of sources(name)) {
        const found = /^.*\$\{[^}]*\} ms\b.*$/m.exec(readFileSync(file, 'utf8'))?.[0]
        expect([relative(root, file), found]).toEqual([relative(root, file), undefined])
      }
    }
  })

  test('tidy: error codes: no list of them, but questions to the table in errors.ts', () => {
    const list = /\[\s*'CASSIO_\w+',\s*'CASSIO_/
    const hasList = (file: string) => list.test(withoutComments(readFileSync(file, 'utf8')))
    const found = Object.keys(IMPORTS).flatMap(sources).filter(hasList)
    // These list exit codes, and names of environment variables.
    expect(found.map((file) => basename(file)).sort()).toEqual([
      'error.ts',
      'node-arguments.ts',
      'start-exit-code.ts',
    ])
  })

  test('tidy: error codes: docs/reference/errors.md names all of them and no other', () => {
    const text = readFileSync(join(root, 'docs/reference/errors.md'), 'utf8')
    const documented = [...text.matchAll(/^\| `(CASSIO_[A-Z_]+)` \|/gm)].map((match) => match[1]!)
    expect(documented.sort()).toEqual(Object.keys(ERROR_CODES).sort())
  })
})

function exists(path: string): boolean {
  try {
    statSync(path)
    return true
  } catch {
    return false
  }
}
