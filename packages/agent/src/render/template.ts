import { isUtf8 } from 'node:buffer'
import { CassioError, isObject } from '@cassiopeia/protocol'
import type { Liquid, Template as Parsed } from 'liquidjs'
import { fingerprint, type Reading, type Source } from './data'
import { addExactFilters, NoResult } from './exact-filters'
import { markInteger, WideInteger } from './integers'
import { QUOTE_FILTERS } from './quote'
import type { Draft } from './rollout'

const TEMPLATE_CHARACTERS_MAX = 1024 * 1024
/** Limits the output's length, and the characters and list items that a rendering may allocate. */
const TEXT_CHARACTERS_MAX = 16 * 1024 * 1024
/** Rendering blocks the process, and an agent must not miss its heartbeats. */
const RENDER_MS_MAX = 3_000

/** Likely causes of errors. If a template matches a pattern, the hint is added to its errors. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /\{\{-?\s*(range |with |key |end\s*-?\}\}|\.[A-Z])/,
    '; this looks like a Go template: write it in Liquid, or point consul-template at an agent',
  ],
  [/\{[{%][^}"']*[\u2018-\u201f]/, '; curly quotes are not quotes in Liquid: type " or \''],
]

const FILE_TAGS = ['include', 'render', 'layout', 'block']

/**
 * A Liquid template that can only turn data into text. It has no access to prototypes, functions or
 * files, and its time and memory are limited. The same data always gives the same text.
 */
export class Template {
  readonly fingerprint: string
  private readonly liquid = makeLiquid()
  private readonly hint: string
  private readonly parsed: Parsed[]
  /** Reads a source for the rendering that is under way. */
  private lookUp: (source: Source) => unknown = () => undefined

  /**
   * @param text May have any line endings; the output has line feeds.
   * @param name Names the template in errors.
   * @throws CassioError CASSIO_INVALID with line and column.
   */
  constructor(
    text: string,
    private readonly name: string,
  ) {
    const source = text.replace(/\r\n?/g, '\n')
    this.fingerprint = fingerprint(source)
    this.hint = HINTS.find(([pattern]) => pattern.test(source))?.[1] ?? ''
    if (source === '') throw new CassioError('CASSIO_INVALID', `the template ${name} is empty`)
    this.liquid.registerFilter('sql', (text: unknown, ...params: unknown[]) => {
      const isValue = (each: unknown) => typeof each !== 'object' || each instanceof WideInteger
      if (typeof text !== 'string' || !params.every(isValue)) {
        throw new Error('the filter sql takes a SELECT, and a text or number for each ?')
      }
      const mark = (each: unknown) => (each instanceof WideInteger ? markInteger(each) : each)
      return this.lookUp(`sql:${JSON.stringify([text, ...params.map(mark)])}`)
    })
    try {
      this.parsed = this.liquid.parse(source)
    } catch (error) {
      throw new CassioError('CASSIO_INVALID', this.explain(error))
    }
  }

  /**
   * @param read Called once for each source that the template uses.
   * @throws CassioError CASSIO_INVALID, which also wraps any error that `read` throws.
   */
  render(host: string, read: (source: Source) => Reading): Draft {
    const data = new Map<Source, Reading>()
    const lookUp = (source: Source) => {
      if (!data.has(source)) data.set(source, read(source))
      return data.get(source)!.value
    }
    const noList = (): never => {
      throw new Error('all keys cannot be listed; use prefix["config/"]')
    }
    const ofHost = (field: string) => (lookUp(`host:${host}`) as Record<string, unknown>)?.[field]
    const scope = {
      services: onDemand(
        (name) => lookUp(`service:${name}`),
        () => lookUp('names:') as string[],
      ),
      keys: onDemand((key) => lookUp(`key:${key}`), noList),
      prefix: onDemand((prefix) => lookUp(`prefix:${prefix}`), noList),
      host: {
        name: host,
        get address() {
          return ofHost('address')
        },
        get labels() {
          return ofHost('labels')
        },
      },
    }
    this.lookUp = lookUp
    try {
      // The variables are globals, so that the expressions of filters such as where_exp see them.
      const text: string = this.liquid.renderSync(this.parsed, {}, { globals: scope })
      if (text.length > TEXT_CHARACTERS_MAX) throw new Error('the text is longer than 16 MiB')
      return { text, data }
    } catch (error) {
      throw new CassioError('CASSIO_INVALID', this.explain(error))
    }
  }

  private explain(error: unknown): string {
    const message = (error as Error).message.replace(/\p{Cc}+/gu, ' ')
    const [, what, line, column] = /^(.*), line:(\d+), col:(\d+)$/.exec(message) ?? []
    const where = what === undefined ? '' : `, line ${line}, column ${column}`
    return `${this.name}${where}: ${(what ?? message).slice(0, 300)}${this.hint}`
  }
}

function makeLiquid(): Liquid {
  // Loaded lazily, so that an agent that renders no files does not load LiquidJS.
  const engine = require('liquidjs') as typeof import('liquidjs')
  const { Drop, Liquid, filters } = engine
  const liquid = new Liquid({
    ownPropertyOnly: true,
    strictVariables: true,
    strictFilters: true,
    lenientIf: true,
    parseLimit: TEMPLATE_CHARACTERS_MAX,
    renderLimit: RENDER_MS_MAX,
    memoryLimit: TEXT_CHARACTERS_MAX,
    // An empty file system, in case a later LiquidJS has another tag that reads files.
    templates: {},
    timezoneOffset: 0,
    locale: 'en-US',
    outputEscape(value: unknown) {
      const isPrintable = (each: unknown) =>
        !isObject(each) || [Drop, WideInteger, NoResult].some((type) => each instanceof type)
      if (![value].flat().every(isPrintable)) {
        throw new Error('a map cannot be printed; name one of its fields, or add | json')
      }
      return value as string
    },
  })
  for (const name of FILE_TAGS) {
    liquid.registerTag(name, {
      parse() {
        throw new Error(`templates cannot read files, so there is no tag ${name}`)
      },
      render() {},
    })
  }
  // The filter `sample` and the current time would change the file at each rendering.
  delete liquid.filters.sample
  for (const [name, filter] of Object.entries(filters)) {
    if (!name.startsWith('date') || typeof filter !== 'function') continue
    liquid.registerFilter(name, function (value: unknown, ...rest: unknown[]) {
      if (value === 'now' || value === 'today') throw new Error('templates cannot read the clock')
      return filter.call(this, value, ...rest)
    })
  }
  const decode = filters.base64_decode as (value: unknown) => string
  liquid.registerFilter('base64_decode', function (value: unknown) {
    const text = decode.call(this, value)
    if (isUtf8(Buffer.from(String(value ?? ''), 'base64'))) return text
    throw new Error('the filter base64_decode got bytes that are not UTF-8; decode them in --run')
  })
  for (const [name, filter] of Object.entries(QUOTE_FILTERS)) liquid.registerFilter(name, filter)
  addExactFilters(liquid, engine)
  return liquid
}

/**
 * A map whose entries are loaded only when a template names them. With `ownPropertyOnly`, LiquidJS
 * checks that an entry exists before a template reads it. That check loads the entry. LiquidJS also
 * reads properties such as `then` for itself, but without the check, so those load nothing.
 */
function onDemand(read: (name: string) => unknown, list: () => string[]): object {
  return new Proxy(Object.create(null), {
    ownKeys: list,
    getOwnPropertyDescriptor(entries, name) {
      if (typeof name === 'string') entries[name] = read(name)
      return Object.getOwnPropertyDescriptor(entries, name)
    },
  })
}
