import { type Doc, type Item, type Member, readApi } from './api'
import { code, fence, linkTo, page, table } from './markdown'

/**
 * Makes the SDK's reference. Each section lists its calls, and then the types that they lead to and
 * that no earlier section has. So a new type finds its section by itself.
 */

interface Section {
  readonly title: string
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
    calls: 'constructor connect disconnect [Symbol.asyncDispose] on off',
    exports: 'DEFAULT_PORT ConsistencyLevel CONSISTENCY_LEVELS parseConsistencyLevel',
  },
  {
    title: 'Reading and writing',
    calls: 'get getEntry has ttl set del touch getMany setMany delMany',
    exports: 'StoredValue',
  },
  { title: 'Atomic operations and transactions', calls: 'increment update transaction outcome' },
  { title: 'Collections', calls: 'hashAt listAt setAt sortedSetAt items itemPages stage' },
  { title: 'Scans', calls: 'keys scan deletePrefix deleteAll' },
  { title: 'Watches and mirrors', calls: 'watch mirror' },
  { title: 'Locks and coordination', calls: 'coordination' },
  { title: 'Leases', calls: 'lease leases' },
  { title: 'Files', calls: 'files' },
  { title: 'SQL', calls: 'sql' },
  { title: 'Managing keyspaces', calls: 'keyspaces' },
  { title: 'Users and tokens', calls: 'access', exports: 'narrowToken inspectToken' },
  {
    title: 'The cluster',
    calls: 'status hotKeys explain where clusterMap repair members logLevel profile',
    exports: 'ClusterMember',
    internals: {
      of: 'ClusterMap',
      sentence:
        '[The format of the cluster map](../internals/formats/cluster-map.md) describes its ' +
        'further parts, whose types are exported too',
    },
  },
  { title: 'A prefix for all keys', calls: 'withPrefix' },
  { title: 'The keys of a keyspace', calls: 'keyspace' },
  { title: 'Errors', exports: 'CassioError ERROR_CODES ErrorCode NodeCause' },
  {
    title: 'Ports',
    exports: 'ClientPorts',
    internals: {
      of: 'ClientPorts',
      sentence:
        'Programs only pass ports on. To write your own, read the comments of these exported ' +
        'types in your editor, or in [the package `env`](../../packages/env/src)',
    },
  },
]

const SERVER_TITLE = 'Nodes and clusters for tests'
const FORMER_TITLE = 'Former names'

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
explains the common cases. In the examples, \`client\` is a connected \`CassioClient\`.`

export function renderSdk(): string {
  const api = readApi('client')
  const titles = [...SECTIONS.map(({ title }) => title), SERVER_TITLE, FORMER_TITLE]
  const writer = new SdkWriter(api)
  const sections = SECTIONS.flatMap((section) => writer.section(section))
  writer.checkComplete()
  return page('The SDK', 'the comments in the sources', [
    INTRODUCTION,
    titles.map((title) => `- ${linkTo(title)}`).join('\n'),
    ...sections,
    ...renderServer(readApi('server')),
    ...renderFormerNames(api),
  ])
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
    const blocks = [`## ${title}`]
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
   * Returns these types and all that they lead to, except those that the page has already, and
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
    `## ${SERVER_TITLE}`,
    'These are exports of `@cassiopeia/server`. [The guide](../guides/testing.md) shows how to ' +
      "write a test, and [a node's options](node-options.md) have a page of their own.",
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
  return [`## ${FORMER_TITLE}`, 'These still work.', table(['name', 'advice'], rows.sort())]
}

function headingOf(path: readonly string[]): string {
  if (path[0] === 'constructor') return 'new CassioClient'
  return path[0]!.startsWith('[') ? `client${path[0]}` : ['client', ...path].join('.')
}

function renderCall(heading: string, { signatures, doc }: Member): string[] {
  return [
    `### ${heading}`,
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
    `### ${name}`,
    [doc.text, ...facts].filter((each) => each !== '').join('\n'),
    links.length === 0 ? '' : `These calls work like those of the client: ${links.join(', ')}.`,
    ...variants.map((members) => table(['member', 'meaning'], members.map(rowOf))),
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
