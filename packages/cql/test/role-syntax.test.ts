import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import { CqlError } from '../src/common/errors'
import { CQL_PERMISSIONS, parseStatement, quoteName, quoteString } from '../src/syntax'

/** The tokens of a statement, or of a part of it, and the fields that they give its tree. */
type Part = readonly [tokens: readonly string[], fields: object]

/** Many of these are keywords of the same statements. */
const NAMES = ['app', 'all', 'role', 'roles', 'user', 'login', 'unmask', 'select', 'Ann', "o'b"]
/** No message and no other token has any of the characters that `LEAK` matches. */
const PASSWORD_PIECES = ['zZ', 'Zz', '§', '#', "'", '"', ' ', ';', '\n', '--', '$', '777']
const LEAK = /zz|§|#|777/i
const NOTHING: Part = [[], {}]

class RandomRoles {
  constructor(private readonly random: KeyedRandom) {}

  pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!
  }

  textOf(tokens: readonly string[]): string {
    return tokens.map((each) => each + this.pick([' ', '\n', ' /* c */', ' -- c\n'])).join('')
  }

  statement(): Part {
    const [kind, link] = this.pick([
      ['grant', 'to'],
      ['revoke', 'from'],
    ] as const)
    const scope = joined(
      this.pick([NOTHING, joined(words('of'), this.role())]),
      this.pick([words('norecursive', { isRecursive: false }), words('', { isRecursive: true })]),
    )
    const member = joined(words(link), this.role())
    return this.pick([
      this.withPassword(),
      joined(words('drop role', { kind: 'dropRole' }), this.condition('if exists'), this.role()),
      joined(words(kind, { kind: `${kind}Role` }), this.role('granted'), member),
      joined(words(kind, { kind, isAll: false }), this.permissions(), this.resource(), member),
      joined(words('LIST Roles', { kind: 'listRoles' }), scope),
      joined(
        words('list', { kind: 'listPermissions' }),
        this.permissions(),
        this.resource(),
        scope,
      ),
    ])
  }

  withPassword(): Part {
    const password = Array.from({ length: 5 }, () => this.pick(PASSWORD_PIECES)).join('')
    const [isNew, isUser, isSuperuser] = [0, 1, 2].map(() => this.random.chance(0.5))
    const verb = isNew ? 'create' : 'alter'
    const options = { password: { password }, isSuperuser, ...(isNew && { canLogIn: isUser }) }
    const literal = quoteString(password)
    const clauses = isUser
      ? ['PASSWORD', literal, isSuperuser ? 'SUPERUSER' : 'NOSUPERUSER']
      : ['superuser', '=', `${isSuperuser}`, 'AND', 'password', '=', literal]
    return joined(
      words(`${verb} ${isUser ? 'USER' : 'ROLE'}`, { kind: `${verb}Role` }),
      this.condition(isNew ? 'IF NOT EXISTS' : 'IF EXISTS'),
      isUser ? words(this.pick(['Ann', "'Ann'"]), { role: 'Ann' }) : this.role(),
      [['WITH', ...clauses], { options }],
    )
  }

  /** Makes a typing mistake. */
  mistyped(tokens: readonly string[]): string[] {
    const at = this.random.below(tokens.length)
    const token = tokens[at]!
    const requoted = token.replaceAll("'", this.pick(['', '"', '‘', "''"]))
    const wrong = this.pick(['', token.slice(1), `${token} ${token}`, `'${token}`, requoted])
    return tokens.map((each, index) => (index === at ? wrong : each))
  }

  private condition(text: string): Part {
    return this.pick([words(text, { isOptional: true }), words('', { isOptional: false })])
  }

  private role(field = 'role'): Part {
    const name = this.pick(NAMES)
    return words(this.pick([quoteName, quoteString])(name), { [field]: name })
  }

  private permissions(): Part {
    const named = [0, 1].map(() => this.pick(CQL_PERMISSIONS.slice(1)))
    const permissions = CQL_PERMISSIONS.filter((each) => named.includes(each))
    return words(named.join(this.pick([' , ', ' PERMISSION , '])), { permissions })
  }

  private resource(): Part {
    const [keyspace, table] = [this.pick(NAMES), this.pick(NAMES)]
    const [text, resource] = this.pick<[string, object]>([
      ['ALL KEYSPACES', {}],
      [`${this.pick(['', 'ALL TABLES IN'])} KEYSPACE ${quoteName(keyspace)}`, { keyspace }],
      [`${this.pick(['', 'TABLE'])} ${quoteName(table)}`, { table }],
      [`${quoteName(keyspace)} . ${quoteName(table)}`, { keyspace, table }],
    ])
    return words(`ON ${text}`, { resource })
  }
}

function words(text: string, fields: object = {}): Part {
  return [text.split(' '), fields]
}

function joined(...parts: Part[]): Part {
  return [parts.flatMap(([tokens]) => tokens), Object.assign({}, ...parts.map((part) => part[1]))]
}

testSeeds('syntax of roles: random statements: their trees', 3, async (seed) => {
  const roles = new RandomRoles(new KeyedRandom(seed, 'roles'))
  for (let i = 0; i < 200; i++) {
    const [tokens, tree] = roles.statement()
    const text = roles.textOf(tokens)
    expect([text, parseStatement(text).statement]).toEqual([text, tree])
  }
})

testSeeds('syntax of roles: typing mistakes: no error shows the password', 3, async (seed) => {
  const roles = new RandomRoles(new KeyedRandom(seed, 'mistakes'))
  for (let i = 0; i < 1_000; i++) {
    const [tokens] = i % 4 === 0 ? roles.statement() : roles.withPassword()
    const text = roles.textOf(roles.mistyped(i % 2 === 0 ? tokens : roles.mistyped(tokens)))
    try {
      parseStatement(text)
    } catch (error) {
      if (!(error instanceof CqlError) || LEAK.test(error.message)) {
        throw new Error(`${JSON.stringify(text)} has thrown ${error}`)
      }
    }
  }
})

test('syntax of roles: a misplaced quote, and comments around PASSWORD: it is not shown', () => {
  const text = "ALTER 'USER ann WITH -- c\nPASSWORD /* c */''777Zz'"
  expect(() => parseStatement(text)).toThrow('hidden, as it may be a password')
})
