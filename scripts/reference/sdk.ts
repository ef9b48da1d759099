import { type Doc, type Item, type Member, readApi } from './api'
import { anchorOf, code, definitions, fence, linkTo, page, table } from './markdown'

/**
 * Makes the SDK's reference: an index, and a page for each section. A section lists its calls, and
 * then the types that they lead to and that no earlier section has. So a new type finds its page by
 * itself.
 */

interface Topic {
  readonly title: string
  /** The page's name in `docs/reference/sdk`. */
  readonly file: string
  /** What a reader can do with the page, in one sentence. */
  readonly task: string
}

interface Section extends Topic {
  /** Members of `CassioClient`. A property stands for all calls of its class. */
  readonly calls?: string
  /** Exports that belong here, although no call leads to them or an earlier one does. */
  readonly exports?: string
  /** The types to which only this one leads are just named, after this sentence. */
  readonly internals?: { readonly of: string; readonly sentence: string }
}

const SECTIONS: readonly Section[] = [
  {
    title: 'The client',
    file: 'client.md',
    task: 'Create a client, connect it, and listen to its events.',
    calls: 'constructor connect disconnect [Symbol.asyncDispose] on off',
    exports: 'DEFAULT_PORT ConsistencyLevel CONSISTENCY_LEVELS parseConsistencyLevel',
  },
  {
    title: 'Reading and writing',
    file: 'keys.md',
    task: 'Set, get and delete keys, one or many at a time.',
    calls: 'get getEntry has ttl set del touch getMany setMany delMany',
    exports: 'StoredValue',
  },
  {
    title: 'Atomic operations and transactions',
    file: 'transactions.md',
    task: 'Change keys without losing concurrent updates.',
    calls: 'increment update transaction outcome',
  },
  {
    title: 'Collections',
    file: 'collections.md',
    task: 'Use hashes, lists, sets and sorted sets.',
    calls: 'hashAt listAt setAt sortedSetAt items itemPages stage',
  },
  {
    title: 'Scans',
    file: 'scans.md',
    task: 'List or delete the keys with a prefix.',
    calls: 'keys scan deletePrefix deleteAll',
  },
  {
    title: 'Watches and mirrors',
    file: 'watches.md',
    task: 'Follow changes, or keep a live copy of keys in memory.',
    calls: 'watch mirror',
  },
  {
    title: 'Locks and coordination',
    file: 'coordination.md',
    task: 'Take locks, elect a leader, and run work once.',
    calls: 'coordination',
  },
  {
    title: 'Leases',
    file: 'leases.md',
    task: 'Write keys that live as long as your program.',
    calls: 'lease leases',
  },
  {
    title: 'Files',
    file: 'files.md',
    task: 'Store and read content of any size.',
    calls: 'files',
  },
  {
    title: 'SQL',
    file: 'sql.md',
    task: 'Query and change SQL tables.',
    calls: 'sql',
  },
  {
    title: 'CQL tables',
    file: 'cql.md',
    task: 'Read, write and watch the rows of CQL tables.',
    calls: 'cql',
  },
  {
    title: 'Managing keyspaces',
    file: 'keyspaces.md',
    task: 'Create, change and drop keyspaces.',
    calls: 'keyspaces',
  },
  {
    title: 'Users and tokens',
    file: 'access.md',
    task: 'Manage users, their grants and their tokens.',
    calls: 'access',
    exports: 'narrowToken inspectToken',
  },
  {
    title: 'The cluster',
    file: 'cluster.md',
    task: 'Inspect and repair the cluster, and change its members.',
    calls: 'status selectMembers hotKeys explain where clusterMap repair members logLevel profile',
    exports: 'ClusterMember',
    internals: {
      of: 'ClusterMap',
      sentence:
        '[The format of the cluster map](../../internals/formats/cluster-map.md) describes its ' +
        'further parts, whose types are exported too',
    },
  },
  {
    title: 'A prefix for all keys',
    file: 'prefixed-client.md',
    task: 'Make a client that adds a prefix to every key.',
    calls: 'withPrefix',
  },
  {
    title: 'The keys of a keyspace',
    file: 'keyspace-client.md',
    task: 'Make a client for another keyspace.',
    calls: 'keyspace',
  },
  {
    title: 'Errors',
    file: 'errors.md',
    task: 'Find out why a call failed, and whether it took effect.',
    exports: 'CassioError ERROR_CODES ErrorCode NodeCause',
  },
  {
    title: 'Ports',
    file: 'ports.md',
    task: 'Give a client another clock and network, as in a simulated cluster.',
    exports: 'ClientPorts',
    internals: {
      of: 'ClientPorts',
      sentence:
        'Programs only pass ports on. To write your own, read the comments of these exported ' +
        'types in your editor, or in [the package `env`](../../../packages/env/src)',
    },
  },
]

const SERVER: Topic = {
  title: 'Nodes and clusters for tests',
  file: 'server.md',
  task: 'Start a node or a whole cluster in your own process.',
}

const SOURCE = 'the comments in the sources'

/** The exports of `@cassiopeia/server` that tests use. */
const SERVER_EXPORTS =
  'startCluster ClusterOptions SimulatedClusterOptions LoopbackCluster SimulatedCluster ' +
  'startNode Node'
/** `Node` has other members, which connect its parts. */
const NODE_MEMBERS = ['formed', 'address', 'nodeId', 'close', 'reloadTls']

/** The manual's tests check the types of these examples, but cannot run them. */
const NOT_RUN: readonly (readonly [calls: RegExp, reason: string])[] = [
  [/^client\.access\./, 'the cluster of these pages has no secret'],
  [/^client\.members$/, 'there is no such node'],
  [/^client\.sql\.(applySchema|write\w*|subscribe)$/, 'other pages use the schema of this cluster'],
]

const INTRODUCTION = `Everything that \`@cassiopeia/client\` exports, and what
\`@cassiopeia/server\` offers for tests. Editors show the same texts. [The guide](../guides/sdk.md)
explains the common cases.`

const ABOUT_EXAMPLES = `In the examples of the [SDK reference](../sdk.md), \`client\` is a connected
\`CassioClient\`.`

/** Returns the texts of the index and of all pages, by their paths in `docs/reference`. */
export function renderSdk(): Map<string, string> {
  const api = readApi('client')
  const writer = new SdkWriter(api)
  const texts = new Map<string, string>()
  for (const section of SECTIONS) {
    const blocks = [`${section.task}\n${ABOUT_EXAMPLES}`, ...writer.section(section)]
    texts.set(section.file, page(section.title, SOURCE, blocks))
  }
  writer.checkComplete()
  texts.set(SERVER.file, page(SERVER.title, SOURCE, renderServer(readApi('server'))))

  const files = filesByAnchor(texts)
  const pages = new Map([['sdk.md', renderIndex(api)]])
  for (const [file, text] of texts) pages.set(`sdk/${file}`, linkAcrossPages(text, file, files))
  return pages
}

function renderIndex(api: ReadonlyMap<string, Item>): string {
  const rows = [...SECTIONS, SERVER].map(({ title, file, task, calls }: Section) => [
    `[${title}](sdk/${file})`,
    task,
    wordsOf(calls).map(code).join(', '),
  ])
  return page('The SDK', SOURCE, [
    INTRODUCTION,
    table(['page', 'task', 'members of `CassioClient`'], rows),
    ...renderFormerNames(api),
  ])
}

/** Maps the anchor of each heading to the file that has the heading. */
function filesByAnchor(texts: ReadonlyMap<string, string>): Map<string, string> {
  const files = new Map<string, string>()
  for (const [file, text] of texts) {
    for (const [, heading] of text.matchAll(/^#+ (.+)$/gm)) files.set(anchorOf(heading!), file)
  }
  return files
}

/** Adds the file name to each link whose heading is on another page. */
function linkAcrossPages(
  text: string,
  ownFile: string,
  files: ReadonlyMap<string, string>,
): string {
  return text.replaceAll(/\]\(#([\w-]+)\)/g, (link, anchor: string) => {
    const file = files.get(anchor) ?? ownFile
    return file === ownFile ? link : `](${file}#${anchor})`
  })
}

class SdkWriter {
  private readonly client: Item
  /** The calls and exports that have a heading so far. */
  private readonly written = new Set(['CassioClient'])
  /** The types of the client's properties have no heading, but a section. */
  private readonly sectionOf = new Map<string, string>()
  private readonly placed = new Set(SECTIONS.flatMap(({ exports }) => wordsOf(exports)))

  constructor(private readonly api: ReadonlyMap<string, Item>) {
    this.client = api.get('CassioClient')!
  }

  section({ title, calls, exports, internals }: Section): string[] {
    const blocks: string[] = []
    const used: string[] = []
    for (const name of wordsOf(calls)) {
      const member = find(this.client.variants[0]!, name)
      this.written.add(`client.${name}`)
      if (name === 'constructor') blocks.push(this.client.doc.text)
      const owner = member.isCall ? undefined : this.api.get(member.uses[0]!)!
      if (owner !== undefined) {
        this.written.add(owner.name)
        this.sectionOf.set(owner.name, title)
        blocks.push(owner.doc.text, `Its type is ${code(owner.name)}.`)
      }
      for (const call of owner?.variants[0] ?? [member]) {
        const heading = headingOf(owner === undefined ? [name] : [name, call.name])
        blocks.push(...renderCall(heading, call), this.typesLine(call.uses))
        used.push(...call.uses)
      }
    }
    const roots = [...used.filter((name) => !this.placed.has(name)), ...wordsOf(exports)]
    for (const item of this.reachedFrom(roots, internals?.of)) {
      const types = item.name === internals?.of ? [] : usesOf(item)
      blocks.push(...renderItem(item), this.typesLine(types))
    }
    if (internals === undefined) return blocks
    const names = this.reachedFrom(usesOf(this.api.get(internals.of)!)).map(({ name }) =>
      code(name),
    )
    return [...blocks, `${internals.sentence}: ${names.sort().join(', ')}.`]
  }

  /**
   * Returns these types and all that they lead to, except those that a page has already, and
   * records them as written.
   *
   * @param leaf A type whose own types are not followed.
   */
  private reachedFrom(names: readonly string[], leaf?: string): Item[] {
    const items: Item[] = []
    const queue = [...names]
    for (const name of queue) {
      const item = this.api.get(name)
      if (item === undefined || this.written.has(name)) continue
      this.written.add(name)
      items.push(item)
      if (name !== leaf) queue.push(...usesOf(item).filter((each) => !this.placed.has(each)))
    }
    return items
  }

  /** @throws Error if a call or export is in no section. */
  checkComplete(): void {
    const names = [
      ...this.client.variants[0]!.map(({ name }) => `client.${name}`),
      ...[...this.api.values()].filter(isCurrent).map(({ name }) => name),
    ]
    const missing = names.filter((name) => !this.written.has(name))
    if (missing.length === 0) return
    throw new Error(`add these to SECTIONS in scripts/reference/sdk.ts: ${missing.join(', ')}`)
  }

  private typesLine(uses: readonly string[]): string {
    const names = [...new Set(uses)].filter((name) => this.api.has(name) && name !== 'Key')
    const links = names.map((name) => linkTo(this.sectionOf.get(name) ?? name, name))
    return names.length === 0 ? '' : `Types: ${links.join(', ')}.`
  }
}

/** The other types that an item refers to. */
function usesOf({ name, uses, variants }: Item): string[] {
  const all = [...uses, ...variants.flat().flatMap((member) => member.uses)]
  return all.filter((each) => each !== name)
}

function renderServer(api: ReadonlyMap<string, Item>): string[] {
  const items = wordsOf(SERVER_EXPORTS).map((name) => find([...api.values()], name))
  return [
    SERVER.task,
    'These are exports of `@cassiopeia/server`. [The guide](../../guides/testing.md) shows how ' +
      "to write a test, and [a node's options](../node-options.md) have a page of their own.",
    ...items.flatMap((item) => {
      if (item.name !== 'Node') return renderItem(item)
      const members = NODE_MEMBERS.map((name) => find(item.variants[0]!, name))
      const doc = { ...item.doc, text: 'A running node.' }
      return renderItem({ ...item, doc, variants: [members] })
    }),
  ]
}

function renderFormerNames(api: ReadonlyMap<string, Item>): string[] {
  const rows = [...api.values()].flatMap((item) => {
    const members = item.variants.flat().map((m) => ({ ...m, name: `${item.name}.${m.name}` }))
    const former = [item, ...members].filter((each) => !isCurrent(each))
    return former.map(({ name, doc }) => [code(name), doc.deprecated!])
  })
  return ['## Former names', 'These still work.', table(['name', 'advice'], rows.sort())]
}

function headingOf(path: readonly string[]): string {
  if (path[0] === 'constructor') return 'new CassioClient'
  return path[0]!.startsWith('[') ? `client${path[0]}` : ['client', ...path].join('.')
}

function renderCall(heading: string, { signatures, doc }: Member): string[] {
  return [
    `## ${heading}`,
    fence(signatures.join('\n')),
    doc.text,
    ...tagsOf(doc),
    ...renderExamples(heading, doc),
  ]
}

function renderItem(item: Item): string[] {
  const { name, doc, bases, signatures } = item
  if (item.variants.length === 0) return renderCall(name, item)
  const copies = item.variants.flat().filter(repeatsClient)
  const variants = item.variants.map((members) =>
    members.filter((each) => isCurrent(each) && !copies.includes(each)),
  )
  const links = copies.map((each) => linkTo(`client.${each.name}`, code(each.name)))
  const rowOf = ({ signatures: all, doc: each }: Member) => [
    all.map(code).join('<br>'),
    [each.text, ...tagsOf(each)].join(' '),
  ]
  const facts = [
    signatures[0] === name ? '' : `Declared as ${code(signatures[0]!)}.`,
    bases.length === 0 ? '' : `Extends ${bases.map(code).join(' and ')}.`,
  ]
  return [
    `## ${name}`,
    [doc.text, ...facts].filter((each) => each !== '').join('\n'),
    links.length === 0 ? '' : `These calls work like those of the client: ${links.join(', ')}.`,
    ...variants.map((members) => definitions(['member', 'meaning'], members.map(rowOf))),
    ...[item, ...variants.flat()].flatMap((each) => renderExamples(name, each.doc)),
  ]
}

/** Whether a member's comment is one clause that refers to the client's call of the same name. */
function repeatsClient({ name, doc }: Member): boolean {
  return (
    new RegExp(`^[^.]*, like\\s\`client\\.${name}\`\\.$`).test(doc.text) && doc.tags.length === 0
  )
}

function tagsOf({ tags }: Doc): string[] {
  return tags.map(({ name, text }) => {
    const line = text.replaceAll(/\s+/g, ' ')
    if (name === 'param') return line.replace(/^(\w+) /, '`$1`: ')
    return `${name[0]!.toUpperCase()}${name.slice(1)} ${line}`
  })
}

function renderExamples(heading: string, { examples }: Doc): string[] {
  const reason = NOT_RUN.find(([calls]) => calls.test(heading))?.[1]
  const note = reason === undefined ? '' : `<!-- not run: ${reason} -->\n`
  return examples.map((example) => note + fence(example, 'ts'))
}

function isCurrent({ doc }: Member): boolean {
  return doc.deprecated === undefined
}

function find<Each extends Member>(all: readonly Each[], name: string): Each {
  const found = all.find((each) => each.name === name)
  if (found === undefined) throw new Error(`scripts/reference/sdk.ts names ${name}, which is gone`)
  return found
}

function wordsOf(text = ''): string[] {
  return text.split(' ').filter((word) => word !== '')
}
