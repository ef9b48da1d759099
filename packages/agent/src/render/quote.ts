import { isObject } from '@cassiopeia/protocol'
import { quoted } from '../catalog/records'
import { exactJson, WideInteger } from './integers'

/**
 * Template filters that quote a value as one token of a file format. Each throws for a value that
 * the format cannot hold, so that the file is not changed. Pure.
 */
export const QUOTE_FILTERS: Readonly<Record<string, (value: unknown) => string>> = {
  word(value) {
    return matching(
      value,
      /^[\w.:@/+=,-]+$/,
      'word takes only letters, digits and . : @ / + = , - _',
    )
  },
  number(value) {
    return matching(value, /^-?\d+(\.\d+)?$/, 'number takes only a decimal number')
  },
  shell(value) {
    return inSingleQuotes(matching(value, /^[^\0]*$/, 'shell takes no zero byte'))
  },
  haproxy(value) {
    return inSingleQuotes(matching(value, /^\P{Cc}*$/u, 'haproxy takes no control character'))
  },
  nginx(value) {
    // nginx has no escape for $, which begins a variable even in quotes.
    const text = matching(value, /^[^$\p{Cc}]*$/u, 'nginx takes no $ and no control character')
    return `"${text.replace(/["\\]/g, '\\$&')}"`
  },
  yaml: (value) => asJson(value),
  toml: (value) => asJson(textOf(value)),
  xml(value) {
    const text = matching(value, /^(?:\P{Cc}|[\t\n\r])*$/u, 'xml takes no control character')
    return text.replace(/[&<>"'\t\n\r]/g, (character) => `&#${character.charCodeAt(0)};`)
  },
  host_port(value) {
    if (!isObject(value)) throw new Error(`host_port takes a service, not ${quoted(value)}`)
    const address = matching(value.address, /^[\w.:-]+$/, 'host_port takes only an address')
    return `${address.includes(':') ? `[${address}]` : address}:${QUOTE_FILTERS.number!(value.port)}`
  },
}

function textOf(value: unknown): string {
  const isPlain = ['string', 'number', 'boolean'].includes(typeof value)
  if (isPlain || value instanceof WideInteger) return String(value)
  throw new Error(`expected text or a number, not ${quoted(value)}`)
}

function matching(value: unknown, pattern: RegExp, rule: string): string {
  const text = textOf(value)
  // The message omits the value, which may be a password: the message is logged.
  if (!pattern.test(text)) throw new Error(`the filter ${rule}`)
  return text
}

function inSingleQuotes(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`
}

/** JSON, with escapes for the characters that YAML or TOML forbid or read as line breaks. */
function asJson(value: unknown): string {
  return exactJson(value ?? null, JSON.stringify).replace(
    /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}
