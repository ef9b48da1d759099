import { keyText, REDIS_NEEDS } from '@cassiopeia/kv'
import {
  CATEGORIES,
  type Category,
  GRANT_KINDS,
  type GrantKind,
  isPrivilege,
  PRIVILEGES,
  refusal,
  type UserRule,
} from '@cassiopeia/protocol'
import { needOf } from '../../required-permissions'

/**
 * Translates the rules of ACL SETUSER into changes of a user. A rule that cannot be enforced as in
 * Redis is refused, and the error names the rule to write instead. Pure.
 */

const NO_PREFIX = Buffer.alloc(0)
const KEY_KINDS: readonly GrantKind[] = ['read', 'write', 'write-only']
/** Begins the names of categories that Redis lacks: `+@cassio-users` grants privilege 'users'. */
export const PRIVILEGE_CATEGORY = 'cassio-'
const REVOKE_ADMINISTRATION: UserRule = {
  do: 'revoke-all',
  kinds: ['metrics', 'members', 'users', 'backup', 'superuser'],
}

const allow = (...categories: Category[]): UserRule => ({ do: 'allow', categories })
const withhold = (...categories: Category[]): UserRule => ({ do: 'withhold', categories })
const grant = (kind: GrantKind, prefix: Buffer = NO_PREFIX): UserRule => {
  return { do: 'grant', kind, prefix }
}

const ALL_COMMANDS = [allow(...CATEGORIES)]
const NO_COMMANDS: readonly UserRule[] = [
  withhold(...CATEGORIES),
  { do: 'revoke-all', kinds: PRIVILEGES },
]

const WORDS: Readonly<Record<string, readonly UserRule[]>> = {
  on: [{ do: 'enable' }],
  off: [{ do: 'disable' }],
  resetpass: [{ do: 'remove-passwords' }],
  certificate: [{ do: 'certificate', isAccepted: true }],
  nocertificate: [{ do: 'certificate', isAccepted: false }],
  allkeys: [grant('write')],
  resetkeys: [{ do: 'revoke-all', kinds: KEY_KINDS }],
  allchannels: [grant('channels')],
  resetchannels: [{ do: 'revoke-all', kinds: ['channels'] }],
  reset: [
    { do: 'disable' },
    { do: 'remove-passwords' },
    { do: 'certificate', isAccepted: false },
    { do: 'revoke-tokens' },
    { do: 'revoke-all', kinds: GRANT_KINDS },
    withhold(...CATEGORIES),
  ],
  allcommands: ALL_COMMANDS,
  nocommands: NO_COMMANDS,
  '+@all': ALL_COMMANDS,
  '-@all': NO_COMMANDS,
  '+@read': [allow('read')],
  '-@read': [withhold('read')],
  '+@write': [allow('write', 'flush')],
  '-@write': [withhold('write', 'flush')],
  '+@pubsub': [allow('channels')],
  '-@pubsub': [withhold('channels')],
  '-@admin': [REVOKE_ADMINISTRATION],
  '-@dangerous': [REVOKE_ADMINISTRATION, withhold('flush')],
  '+flushall': [allow('flush')],
  '+flushdb': [allow('flush')],
  '-flushall': [withhold('flush')],
  '-flushdb': [withhold('flush')],
}

/** Rules that are ignored. They allow what every user may do, or name unsupported features. */
const WITHOUT_EFFECT: ReadonlySet<string> = new Set([
  ...['+@connection', '+@transaction', '+@scripting'],
  ...['+watch', '+eval', '+evalsha', '+eval_ro', '+evalsha_ro', '+script'],
  ...['+@geo', '-@geo', '+@hyperloglog', '-@hyperloglog'],
  ...['sanitize-payload', 'skip-sanitize-payload', 'clearselectors'],
])
/** Redis' finer categories, which cannot be allowed or denied here. */
const FINER_CATEGORIES =
  /^(keyspace|string|bitmap|hash|list|set|sortedset|stream|fast|slow|blocking)$/
const CATEGORY_ADVICE = 'use +@read, +@write and +@pubsub, and limit the keys with ~PREFIX*'
const EVERY_USER_HAS_IT = 'every user has these commands, within its keys; leave this rule out'

/**
 * @param isUnsupported Whether a name is a Redis command that this server lacks.
 * @throws ReplyError
 */
export function parseRules(
  words: readonly Buffer[],
  isUnsupported: (name: string) => boolean,
): UserRule[] {
  return words.flatMap((word) => {
    const rules = parseRule(word, isUnsupported)
    if (typeof rules !== 'string') return rules
    throw refusal(`Error in ACL SETUSER modifier '${keyText(word)}': ${rules}`)
  })
}

/** Returns the changes for one rule, or a text that says why the rule is refused. */
function parseRule(
  word: Buffer,
  isUnsupported: (name: string) => boolean,
): readonly UserRule[] | string {
  const text = word.toString('latin1')
  const lower = text.toLowerCase()
  if (Object.hasOwn(WORDS, lower)) return WORDS[lower]!
  if (WITHOUT_EFFECT.has(lower)) return []
  if (lower === 'nopass') return 'every user needs a password; write >PASSWORD, or: certificate'
  if (lower.startsWith('role:')) return [grant('role', word.subarray('role:'.length))]
  const [mark, rest] = [text[0], text.slice(1)]
  switch (mark) {
    case '>':
    case '<':
      return [{ do: mark === '>' ? 'add-password' : 'remove-password', password: word.subarray(1) }]
    case '#':
    case '!': {
      if (!/^[0-9a-f]{64}$/.test(rest)) {
        return 'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters'
      }
      const sha256 = Buffer.from(rest, 'hex')
      return [{ do: mark === '#' ? 'add-password' : 'remove-password', sha256 }]
    }
    case '~':
      return grantOf('write', mark, rest)
    case '&':
      return grantOf('channels', mark, rest)
    case '%': {
      const [head, letters] = /^%([rw]+)~/.exec(lower) ?? []
      if (head === undefined || letters === undefined) return 'Syntax error'
      const reading = letters.includes('w') ? 'write' : 'read'
      const kind = letters.includes('r') ? reading : 'write-only'
      return grantOf(kind, head.toUpperCase(), text.slice(head.length))
    }
    case '+':
    case '-': {
      const name = lower.slice(1)
      if (name.startsWith('@')) return categoryRule(mark === '+', name.slice(1))
      return isUnsupported(name.split('|')[0]!) ? [] : commandRule(mark === '+', name)
    }
    case '(':
      return 'selectors are not supported; write %R~PREFIX* and %W~PREFIX*, or add another user'
    default:
      return 'Syntax error'
  }
}

/** @param pattern The pattern's bytes as a latin1 string. */
function grantOf(kind: GrantKind, mark: string, pattern: string): readonly UserRule[] | string {
  const [literal] = /^(?:[^*?[\\]|\\.)*/s.exec(pattern)!
  if (/^\*+$/.test(pattern.slice(literal.length))) {
    return [grant(kind, Buffer.from(literal.replace(/\\(.)/gs, '$1'), 'latin1'))]
  }
  const wider = `${mark}${keyText(Buffer.from(literal, 'latin1'))}*`
  return `a pattern must be a prefix and one star at the end; the nearest is ${wider}`
}

function categoryRule(isAdded: boolean, name: string): readonly UserRule[] | string {
  const privilege = name.slice(PRIVILEGE_CATEGORY.length)
  if (name.startsWith(PRIVILEGE_CATEGORY) && isPrivilege(privilege)) {
    return [isAdded ? grant(privilege) : { do: 'revoke-all', kinds: [privilege, 'superuser'] }]
  }
  if (name === 'admin' || name === 'dangerous') {
    return 'name what the user needs: +@cassio-metrics, +@cassio-members, +@cassio-users, +flushall'
  }
  if (WITHOUT_EFFECT.has(`+@${name}`)) return EVERY_USER_HAS_IT
  if (FINER_CATEGORIES.test(name))
    return `this category cannot be allowed or denied by itself; ${CATEGORY_ADVICE}`
  return 'Unknown command or category name in ACL'
}

/** @param name A command, with all its subcommands; or one subcommand. */
function commandRule(isAdded: boolean, name: string): readonly UserRule[] | string {
  const rows = Object.keys(REDIS_NEEDS).filter((row) => row === name || row.startsWith(`${name}|`))
  if (rows.length === 0) {
    // Rules about subcommands that this server lacks, such as CLIENT KILL, are ignored.
    const isOfFamily = Object.keys(REDIS_NEEDS).some((row) => {
      return name.includes('|') && row.startsWith(name.slice(0, name.indexOf('|') + 1))
    })
    return isOfFamily ? [] : 'Unknown command or category name in ACL'
  }
  const needs = rows.map(needOf)
  const privileges = PRIVILEGES.filter((privilege) => needs.includes(privilege as 'users'))
  if (privileges.length > 0) {
    if (!isAdded) return [{ do: 'revoke-all', kinds: [...privileges, 'superuser'] }]
    return `this needs a privilege; write +@${PRIVILEGE_CATEGORY}${privileges[0]}`
  }
  const isForAll = needs.every((need) => need === 'login' || need === 'anyone')
  if (isForAll || WITHOUT_EFFECT.has(`+${name}`)) return isAdded ? [] : EVERY_USER_HAS_IT
  return `single commands cannot be allowed or denied; ${CATEGORY_ADVICE}`
}
