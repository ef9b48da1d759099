import { type Doc, type Item, type Member, readApi } from './api'
import { code, fence, list, page } from './markdown'

/**
 * Makes the SDK's reference: an index, and a page for each section. A section lists its calls, and
 * then the types that they lead to and that no earlier section has. So a new type finds its page by
 * itself. Options are described in full, and the members of a returned object are named. The fields
 * of results and each call's errors are left to the package's declarations, which editors show.
 */

interface Section {
  readonly title: string
  /** The page's name in `docs/reference/sdk`. */
  readonly file: string
  /** Members of `CassioClient`. A property stands for all calls of its class. */
  readonly calls?: string
  /** Functions that belong here, and types whose members are described in full. */
  readonly exports?: string
}

const SECTIONS: readonly Section[] = [
  {
    title: 'The client',
    file: 'client.md',
    calls: 'constructor fromEnv connect disconnect on off keyspace',
    exports: 'ClientEvents parseConsistencyLevel',
  },
  {
    title: 'Reading and writing',
    file: 'keys.md',
    calls: 'get getEntry has ttl set del touch getMany setMany delMany',
  },
  {
    title: 'Atomic operations and transactions',
    file: 'transactions.md',
    calls: 'increment update transaction outcome',
  },
  {
    title: 'Collections',
    file: 'collections.md',
    calls: 'hashAt listAt setAt sortedSetAt items itemPages stage',
  },
  {
    title: 'Scans',
    file: 'scans.md',
    calls: 'keys scan deletePrefix deleteAll',
  },
  {
    title: 'Watches and mirrors',
    file: 'watches.md',
    calls: 'watch mirror',
  },
  {
    title: 'Prefixes and typed keys',
    file: 'prefixes.md',
    calls: 'withPrefix',
  },
  {
    title: 'Locks and coordination',
    file: 'coordination.md',
    calls: 'coordination',
  },
  {
    title: 'Leases',
    file: 'leases.md',
    calls: 'lease leases',
  },
  {
    title: 'Files',
    file: 'files.md',
    calls: 'files',
  },
  {
    title: 'SQL',
    file: 'sql.md',
    calls: 'sql',
  },
  {
    title: 'CQL tables',
    file: 'cql.md',
    calls: 'cql',
  },
  {
    title: 'Managing keyspaces',
    file: 'keyspaces.md',
    calls: 'keyspaces',
  },
  {
    title: 'Users and tokens',
    file: 'access.md',
    calls: 'access',
    exports: 'narrowToken inspectToken',
  },
  {
    title: 'The cluster',
    file: 'cluster.md',
    calls: 'status selectMembers hotKeys explain where clusterMap repair members logLevel profile',
  },
]

/** The functions of `@cassiopeia/server` that tests use. */
const SERVER: Section = {
  title: 'Nodes and clusters for tests',
  file: 'server.md',
  exports: 'startCluster startNode',
}

const SOURCE = 'comments'

/** `Node` has other members, which connect its parts. */
const NODE_MEMBERS = ['formed', 'address', 'nodeId', 'close', 'reloadTls']

/** The manual's tests check the types of these examples, but cannot run them. */
const NOT_RUN: readonly (readonly [calls: RegExp, reason: string])[] = [
  [/^client\.access\./, 'the cluster of these pages has no secret'],
  [/^client\.members$/, 'there is no such node'],
  [/^client\.sql\.(applySchema|write\w*|subscribe)$/, 'other pages use the schema of this cluster'],
]

/** Types that programs only pass on, or that the manual describes elsewhere. */
const OMITTED = wordsOf(
  'CassioClient CassioError ClientListener ClientPorts ClientTracer KeyspaceClient NodeOptions PrefixedClient ' +
    'SimProcess Sqlite StoredValue UnboundedIncrementOptions',
)

const INTRODUCTION = `The calls of \`@cassiopeia/client\`, and those of \`@cassiopeia/server\` for tests.
[The guide](../guides/sdk.md) explains the common cases. The packages' type declarations, which your
editor shows, also describe the fields of results, the methods of returned objects, and each call's errors.
In the examples, \`client\` is a connected \`CassioClient\`.`

/** Returns the texts of the index and of all pages, by their paths in `docs/reference`. */
export function renderSdk(): Map<string, string> {
  const api = readApi('client')
  checkComplete(api)
  const writer = new SdkWriter(api)
  const pages = new Map([['sdk.md', renderIndex()]])
  for (const section of SECTIONS) {
    pages.set(`sdk/${section.file}`, page(section.title, SOURCE, writer.section(section)))
  }
  const ofServer = new SdkWriter(readApi('server')).section(SERVER)
  return pages.set(`sdk/${SERVER.file}`, page(SERVER.title, SOURCE, ofServer))
}

/** @throws Error if a call of the client or an exported function is in no section. */
function checkComplete(api: ReadonlyMap<string, Item>): void {
  const placed = SECTIONS.flatMap(({ calls, exports }) => [...wordsOf(calls), ...wordsOf(exports)])
  const functions = [...api.values()].filter(({ isCall }) => isCall)
  const all = [...api.get('CassioClient')!.variants[0]!, ...functions].filter(isShown)
  const missing = all.map(({ name }) => name).filter((name) => !placed.includes(name))
  if (missing.length === 0) return
  throw new Error(`add these to SECTIONS in scripts/reference/sdk.ts: ${missing.join(', ')}`)
}

function renderIndex(): string {
  const lines = [...SECTIONS, SERVER].map(({ title, file, calls, exports }) => {
    const names = wordsOf(calls ?? exports).map(code)
    return `[${title}](sdk/${file}): ${names.join(', ')}`
  })
  return page('The SDK', SOURCE, [INTRODUCTION, list(lines)])
}

class SdkWriter {
  /** The types that a page has already, or that none gets. */
  private readonly written = new Set(OMITTED)

  constructor(private readonly api: ReadonlyMap<string, Item>) {}

  section({ calls, exports }: Section): string[] {
    const client = this.api.get('CassioClient')
    const blocks: string[] = []
    const shown: Member[] = []
    for (const name of wordsOf(calls)) {
      const member = find(client!.variants[0]!, name)
      if (name === 'constructor') blocks.push(client!.doc.text)
      const owner = member.isCall ? undefined : this.api.get(member.uses[0]!)!
      if (owner !== undefined) blocks.push(owner.doc.text)
      for (const call of owner?.variants[0] ?? [member]) {
        const path = owner === undefined ? name : `${name}.${call.name}`
        const holder = name === 'fromEnv' ? 'CassioClient' : 'client'
        const heading = name === 'constructor' ? 'new CassioClient' : `${holder}.${path}`
        blocks.push(...renderCall(heading, call))
        shown.push(call)
      }
    }
    for (const item of wordsOf(exports).map((name) => find([...this.api.values()], name))) {
      blocks.push(...(item.isCall ? renderCall(item.name, item) : renderOptions(item)))
      this.written.add(item.name)
      shown.push(item)
    }
    return [...blocks, ...this.typesOf(shown)]
  }

  /** Renders the options, and the objects with methods, that these calls lead to. */
  private typesOf(calls: readonly Member[]): string[] {
    const blocks: string[] = []
    const queue = [...calls]
    for (const { uses, takes } of queue) {
      for (const name of uses) {
        const item = this.api.get(name)
        if (item === undefined || this.written.has(name)) continue
        const isObject = this.hasMethods(item)
        if (!isObject && !takes.includes(name)) continue
        this.written.add(name)
        blocks.push(...(isObject ? renderObject(item) : renderOptions(item)))
        const members = membersOf(item)
        if (isObject) queue.push({ ...item, takes: [] }, ...members.filter(({ isCall }) => isCall))
        else queue.push(item, ...members)
      }
    }
    return blocks
  }

  private hasMethods(item: Item): boolean {
    const bases = item.bases.flatMap((name) => this.api.get(name) ?? [])
    return [item, ...bases].flatMap(membersOf).some(({ isCall }) => isCall)
  }
}

function membersOf({ name, variants }: Item): Member[] {
  const members = variants.flat().filter(isShown)
  return name === 'Node' ? NODE_MEMBERS.map((each) => find(members, each)) : members
}

/** Leaves out the overloads that only return keys as Buffers. */
function renderCall(heading: string, { signatures, doc }: Member): string[] {
  const overloads = signatures.filter((each) => !each.includes("keyEncoding: 'buffer'"))
  return [
    `## ${heading}`,
    overloads.map(code).join('<br>\n'),
    doc.text,
    ...tagsOf(doc),
    ...renderExamples(heading, doc),
  ]
}

function renderOptions(item: Item): string[] {
  if (item.variants.length === 0) return renderCall(item.name, item)
  const lines = membersOf(item).map(({ signatures, doc }) => `${code(signatures[0]!)}: ${doc.text}`)
  const text = item.doc.text.replace(/^Options (of|for) .*?\.(\s+|$)/s, '')
  return [`## ${item.name}`, `${text} ${basesOf(item)}`.trim(), list(lines)]
}

function renderObject(item: Item): string[] {
  const members = membersOf(item).map(({ name, isCall, parameters }) =>
    code(isCall ? `${name}(${parameters.join(', ')})` : name),
  )
  const [summary] = item.doc.text.split(/(?<=\.)\s/)
  return [`## ${item.name}`, `${summary} ${basesOf(item)}`.trim(), members.join(', ')]
}

function basesOf({ bases }: Item): string {
  return bases.length === 0 ? '' : `Extends ${bases.map(code).join(' and ')}.`
}

function tagsOf({ tags }: Doc): string[] {
  return tags.flatMap(({ name, text }) => {
    const line = text.replaceAll(/\s+/g, ' ')
    if (name === 'param') return line.replace(/^(\w+) /, '`$1`: ')
    return name === 'returns' ? `Returns ${line}` : []
  })
}

function renderExamples(heading: string, { examples }: Doc): string[] {
  const reason = NOT_RUN.find(([calls]) => calls.test(heading))?.[1]
  const note = reason === undefined ? '' : `<!-- not run: ${reason} -->\n`
  return examples.map((example) => note + fence(example, 'ts'))
}

/** Leaves out the symbols behind `for await` and `await using`. */
function isShown({ name }: Member): boolean {
  return !name.startsWith('[')
}

function find<Each extends Member>(all: readonly Each[], name: string): Each {
  const found = all.find((each) => each.name === name)
  if (found === undefined) throw new Error(`scripts/reference/sdk.ts names ${name}, which is gone`)
  return found
}

function wordsOf(text = ''): string[] {
  return text.split(' ').filter((word) => word !== '')
}
