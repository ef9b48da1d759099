import { nearest } from '@cassiopeia/protocol'
import {
  isMap,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type Node,
  type Pair,
  Parser,
  parseDocument,
  Scalar,
  type YAMLError,
} from 'yaml'
import { attributeName, type NodeFlag, parseFlag } from '../commands/node-flags'

/** A setting from a file, written like the value of a flag. */
export interface FileSetting {
  readonly text: string
  readonly line: number
}

export interface Mistake {
  /** The first line is 1. */
  readonly line: number
  readonly message: string
}

export interface ParsedSettings {
  /** The valid settings, keyed by the camel-case name of their flag. */
  readonly settings: ReadonlyMap<string, FileSetting>
  /** Sorted by line. */
  readonly mistakes: readonly Mistake[]
}

/** Thrown if a file has no settings at all. Listing each mistake in it would not help. */
export class NoSettings extends Error {}

const EXAMPLE = '`listen: 127.0.0.1:9000`'

/** Only this many unknown names get a "did you mean" hint, as the search for a hint is slow. */
const SUGGESTIONS_MAX = 100

/** Limits the depth of the YAML parser's stack. A valid settings file needs a depth of about 5. */
const OPEN_TOKENS_MAX = 100

/**
 * Parses settings in YAML. Each key is the name of a flag, and each value is what the flag would
 * take, or a list. All values are read as text, since YAML's types would turn a rack named `007`
 * into a number, and a datacenter named `no` into `false`. Pure.
 *
 * @param given Text whose lines end in \n.
 * @throws NoSettings
 */
export function parseSettings(given: string, flags: readonly NodeFlag[]): ParsedSettings {
  // Replace non-breaking spaces, which text copied from a web page may contain. A value that needs
  // such a space can use the YAML escape "\_".
  const text = given.replaceAll('\u00a0', ' ')
  if (isTooDeep(text)) throw noSettings()
  const whole = new SettingsReader(flags)
  whole.read(text, 1)
  const byEntry = new SettingsReader(flags)
  if (whole.hasSyntaxError) {
    // A syntax error may hide later errors, so each top-level entry is also parsed on its own.
    for (const { entry, line } of entriesOf(text)) {
      if (!DOCUMENT_MARK.test(entry)) byEntry.read(entry, line)
    }
  }
  const reader = byEntry.hasSyntaxError ? byEntry : whole
  if (!whole.isEmpty && !(whole.hasPairs && reader.knowsAnything)) throw noSettings()
  return { settings: reader.settings, mistakes: reader.mistakes() }
}

const DOCUMENT_MARK = /^(---|\.\.\.|%)/

/** Splits the text into top-level entries, each with the number of its first line. */
function entriesOf(text: string): { entry: string; line: number }[] {
  let line = 1
  return text.split(/\n(?=[^\s#-]|-[^\s])/).map((entry) => {
    const at = line
    line += entry.split('\n').length
    return { entry, line: at }
  })
}

/**
 * Detects deep nesting before the text is parsed. A thousand nested brackets exhaust the stack, and
 * V8 may then abort the process instead of throwing an error.
 */
export function isTooDeep(text: string): boolean {
  const parser = new Parser()
  for (const lexeme of new Lexer().lex(text)) {
    for (const _ of parser.next(lexeme)) {
      // Only the depth matters here.
    }
    if (parser.stack.length > OPEN_TOKENS_MAX) return true
  }
  return false
}

function noSettings(): NoSettings {
  return new NoSettings(`it has no settings; expected lines such as ${EXAMPLE}`)
}

/** Collects settings and mistakes from a whole text, or from its entries one by one. */
class SettingsReader {
  readonly settings = new Map<string, FileSetting>()
  hasSyntaxError = false
  hasPairs = false
  isEmpty = true
  /** Whether any key is or resembles a setting's name. If not, the text is not a settings file. */
  knowsAnything = false
  private lines = new LineCounter()
  private text = ''
  private firstLine = 1
  private unknownCount = 0
  private readonly found = new Map<number, string[]>()
  private readonly brokenLines = new Set<number>()
  private readonly lineOf = new Map<string, number>()
  private readonly byName: ReadonlyMap<string, NodeFlag>

  constructor(private readonly flags: readonly NodeFlag[]) {
    const names = flags.flatMap((flag) => [
      [normalizedName(flag.option), flag] as const,
      [normalizedName(flag.name), flag] as const,
    ])
    this.byName = new Map(names)
  }

  mistakes(): Mistake[] {
    const byLine = [...this.found].sort(([a], [b]) => a - b)
    return byLine.flatMap(([line, messages]) => messages.map((message) => ({ line, message })))
  }

  /** @param firstLine The line of the file where `text` begins. */
  read(text: string, firstLine: number): void {
    this.lines = new LineCounter()
    this.text = text
    this.firstLine = firstLine
    const { contents, errors, warnings } = parseDocument(text, {
      schema: 'failsafe',
      // `addPair` reports duplicate keys itself, with the line of the first occurrence.
      uniqueKeys: false,
      prettyErrors: false,
      lineCounter: this.lines,
    })
    // A lone `---` is followed by an empty scalar.
    const isNothing = contents === null || (isScalar(contents) && contents.source === '')
    if (isNothing && errors.length === 0) return
    this.isEmpty = false
    this.hasPairs = isMap(contents)
    const pairs = isMap(contents) ? (contents.items as Pair<Node | null, Node | null>[]) : []
    for (const error of [...errors, ...warnings]) this.addSyntaxError(error, pairs)
    if (!isMap(contents)) this.addNoPair(contents)
    for (const pair of pairs) this.addPair(pair)
  }

  /** Only the first error of a line is reported, as the others follow from it. */
  private addSyntaxError(error: YAMLError, pairs: readonly Pair<Node | null, Node | null>[]): void {
    const at = startOf(error, pairs)
    this.breakLine(this.lineAt(at), describe(error, this.lineTextAt(at)))
  }

  private addNoPair(contents: Node | null): void {
    const at = contents?.range?.[0] ?? 0
    const [word = ''] = this.text.slice(at).split(/[\s:=]/, 1)
    if (this.byName.has(normalizedName(word))) this.knowsAnything = true
    this.breakLine(this.lineAt(at), EXPECTED_PAIR)
  }

  private breakLine(line: number, message: string): void {
    this.hasSyntaxError = true
    if (this.brokenLines.has(line)) return
    this.brokenLines.add(line)
    this.add(line, message)
  }

  private addPair({ key, value }: Pair<Node | null, Node | null>): void {
    const line = this.lineAt(key?.range?.[0] ?? value?.range?.[0] ?? 0)
    const name = isScalar(key) ? String(key.value).trim() : ''
    const flag = this.byName.get(normalizedName(name))
    if (flag === undefined) {
      this.addUnknown(line, name)
      return
    }
    this.knowsAnything = true
    const before = this.lineOf.get(flag.name)
    if (before !== undefined) {
      this.add(line, `${name} is already set in line ${before}`)
      return
    }
    this.lineOf.set(flag.name, line)
    if (this.brokenLines.has(line)) return
    const text = this.parseValue(flag, name, value, line)
    if (text !== undefined) this.settings.set(attributeName(flag.name), { text, line })
  }

  private addUnknown(line: number, name: string): void {
    const isSecret = normalizedName(name) === 'secret' || normalizedName(name) === 'secretsalso'
    this.unknownCount += 1
    const names = this.unknownCount > SUGGESTIONS_MAX ? [] : this.flags.map((flag) => flag.name)
    const near = nearest(name.replaceAll('_', '-'), names)
    const words = name.split(/[\s:=]+/)
    if (
      isSecret ||
      near !== undefined ||
      words.some((word) => this.byName.has(normalizedName(word)))
    ) {
      this.knowsAnything = true
    }
    if (this.brokenLines.has(line)) return
    if (isSecret) {
      this.add(line, 'the secret belongs in a file of its own; name that with `secret-file: PATH`')
      return
    }
    const hint = near === undefined ? '' : `; did you mean ${near}?`
    this.add(line, `unknown setting ${JSON.stringify(clip(name, 60))}${hint}`)
  }

  /** @returns the value as a flag would take it; undefined after a mistake. */
  private parseValue(
    flag: NodeFlag,
    name: string,
    value: Node | null,
    line: number,
  ): string | undefined {
    const isLabels = flag.option === 'labels'
    if (isLabels && isMap(value)) return this.parseLabels(flag, name, value.items, line)
    const isList = isSeq(value) && (flag.row.type === 'texts' || isLabels)
    const items = isList ? (value.items as (Node | null)[]) : [value]
    const texts = items.flatMap((item) => {
      const itemLine = item?.range == null ? line : this.lineAt(item.range[0])
      const text = this.parseItem(flag, name, item, itemLine)
      return text === undefined ? [] : [text]
    })
    if (items.length === 0) this.add(line, `${name} is an empty list`)
    return items.length === 0 || texts.length < items.length ? undefined : texts.join(',')
  }

  private parseLabels(
    flag: NodeFlag,
    name: string,
    pairs: readonly Pair[],
    line: number,
  ): string | undefined {
    if (pairs.length === 0) return ''
    // A list or a comma would become further labels. An empty text is refused instead.
    const textOf = (node: unknown) =>
      isScalar(node) && !String(node.value).includes(',') ? (node.value ?? '') : ''
    const text = pairs.map(({ key, value }) => `${textOf(key)}=${textOf(value)}`).join(',')
    return this.parseItem(flag, name, new Scalar(text), line)
  }

  private parseItem(
    flag: NodeFlag,
    name: string,
    item: Node | null,
    line: number,
  ): string | undefined {
    if (this.brokenLines.has(line)) return undefined
    if (item !== null && !isScalar(item)) {
      const expected = flag.row.type === 'texts' ? 'one value or a list of them' : 'one value'
      this.add(line, `${name}: expected ${expected}, not ${kindOf(item)}`)
      return undefined
    }
    // A YAML block scalar ends with a line break, which is not part of the setting.
    const text = String(item?.value ?? '').replace(/\n+$/, '')
    if (text.trim() === '') {
      this.add(line, `${name} has no value; give one, or remove the line`)
      return undefined
    }
    if (/^[\u2018-\u201f\u00ab]/.test(text)) {
      this.add(line, `${name}: ${text[0]} is not a quote in YAML; type " or '`)
      return undefined
    }
    try {
      parseFlag(flag, text)
      return text
    } catch (error) {
      this.add(line, `${name}: ${clip((error as Error).message, 300)}`)
      return undefined
    }
  }

  private lineAt(offset: number): number {
    // The counter may report line 0 for an offset in the first line.
    return this.firstLine - 1 + Math.max(1, this.lines.linePos(offset).line)
  }

  private lineTextAt(offset: number): string {
    const end = this.text.indexOf('\n', offset)
    const start = offset === 0 ? 0 : this.text.lastIndexOf('\n', offset - 1) + 1
    return this.text.slice(start, end === -1 ? undefined : end)
  }

  private add(line: number, message: string): void {
    this.found.set(line, [...(this.found.get(line) ?? []), message])
  }
}

/** `memory-bytes-max`, `memoryBytesMax` and `MEMORY_BYTES_MAX` are the same name. */
export function normalizedName(name: string): string {
  return name.replace(/[-_]/g, '').toLowerCase()
}

function kindOf(node: Node): string {
  return isSeq(node) ? 'a list' : isMap(node) ? 'names with values' : "one of YAML's references"
}

function clip(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length)}…`
}

/** Returns an error's offset. For an unclosed quote, that is where its value begins. */
function startOf(
  { code, pos: [at] }: YAMLError,
  pairs: readonly Pair<Node | null, Node | null>[],
): number {
  if (code !== 'MISSING_CHAR') return at
  const ranges = pairs.map(({ value }) => value?.range)
  const around = ranges.find((range) => range != null && range[0] <= at && range[2] >= at)
  return around?.[0] ?? at
}

const EXPECTED_PAIR = `expected a name, a colon, a space and a value, such as ${EXAMPLE}`

/** Describes a YAML error. The parser's own message is not used, as it may quote a secret. */
export function describe({ code }: YAMLError, lineText: string): string {
  switch (code) {
    case 'TAB_AS_INDENT':
      return 'the line begins with a tab; YAML allows only spaces there'
    case 'MULTILINE_IMPLICIT_KEY':
    case 'BLOCK_AS_IMPLICIT_KEY':
      return EXPECTED_PAIR
    case 'MISSING_CHAR':
      return 'a quote or bracket that begins here is not closed, or a colon is missing'
    case 'BAD_DQ_ESCAPE':
      return "in double quotes a backslash begins an escape; use single quotes, as in 'C:\\data'"
    case 'BAD_SCALAR_START':
      return 'a value that begins with this character needs quotes'
    case 'MULTIPLE_DOCS':
      return 'a second document begins here, but a file contains the settings of one node'
    case 'TAG_RESOLVE_FAILED':
      return 'YAML tags (words that begin with !) are not supported here; write only the value'
    default:
      return /\[.*\]:\d/.test(lineText)
        ? "an IPv6 address needs quotes: '[::1]:9000'"
        : 'this is not valid YAML; check indentation, quotes and brackets'
  }
}
