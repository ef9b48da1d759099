import { GRANT_KINDS } from '@cassiopeia/protocol'
import type { Operand, Verb } from '../verb'

/** The verbs about users, tokens and TLS. Their code in `access/` is loaded when they run. */

const usersCode = () => require('../../access/users') as typeof import('../../access/users')
const grantsCode = () => require('../../access/grants') as typeof import('../../access/grants')
const tokensCode = () => require('../../access/tokens') as typeof import('../../access/tokens')
const tlsCode = () => require('../../access/tls-mode') as typeof import('../../access/tls-mode')

export const whoami: Verb = {
  name: 'whoami',
  summary: 'show the user that is logged in, and its permissions',
  operands: [],
  options: [],
  examples: ['whoami'],
  takesConsistency: false,
  run: (call) => grantsCode().showWhoami(call),
}

export const users: Verb = {
  name: 'users',
  summary: 'list the users, or add, change and remove one',
  operands: [
    {
      name: 'ACTION',
      optional: true,
      choices: [
        'add',
        'remove',
        'enable',
        'disable',
        'password',
        'certificate',
        'limit',
        'refusals',
      ],
    },
    { name: 'NAME', optional: true },
  ],
  options: [
    {
      name: 'new-password-file',
      value: 'PATH',
      summary: 'add, password: take the password from this file, or from standard input for -',
    },
    { name: 'certificate', summary: 'add: log in by a client certificate, without a password' },
    { name: 'no-login', summary: 'add: a role, which is a disabled user without a password' },
    { name: 'off', summary: 'password, certificate: remove this way to log in' },
    { name: 'revoke-tokens', summary: 'password: also end all tokens of the user' },
    {
      name: 'connections',
      value: 'COUNT',
      summary: 'add, limit: the most connections to each node; 0 for no limit',
    },
    {
      name: 'requests-per-second',
      value: 'COUNT',
      summary: 'add, limit: the most requests a second to each node; 0 for no limit',
    },
  ],
  examples: [
    'users',
    'users add ryan',
    'users add billing --certificate',
    'users add readers --no-login',
    'users password ryan --new-password-file ryan.txt',
    'users password ryan --revoke-tokens',
    'users limit ryan --connections 20 --requests-per-second 5000',
    'users disable ryan',
    'users refusals',
  ],
  notes:
    'ACTION is add, remove, enable, disable, password, certificate, limit or refusals. add and ' +
    'password print a new password once, unless a file gives one. Tokens stay valid when the ' +
    'password changes, unless --revoke-tokens is given. A new user may do nothing until grant ' +
    'allows it. certificate lets a user log in by a client certificate. limit changes the limits ' +
    'that are given; each node counts by itself. refusals lists the latest refused requests and ' +
    'failed logins.',
  takesConsistency: false,
  isWrite: true,
  run: (call) => usersCode().runUsers(call),
}

const GRANT_OPERANDS: readonly Operand[] = Object.freeze([
  { name: 'NAME' },
  { name: 'KIND', choices: GRANT_KINDS },
  { name: 'PREFIX', optional: true },
])

const GRANT_OPTIONS: Verb['options'] = Object.freeze([
  {
    name: 'keyspace',
    value: 'NAME',
    summary: "the keyspace of the keys or tables, if not default; '*' for all",
  },
])

export const grant: Verb = {
  name: 'grant',
  summary: 'give a user a permission',
  operands: GRANT_OPERANDS,
  options: GRANT_OPTIONS,
  examples: [
    'grant ryan write orders/',
    'grant ryan write carts/ --keyspace shop',
    "grant audit read ''",
    'grant ryan read-table carts --keyspace shop',
    'grant grafana metrics',
    'grant ryan role readers',
  ],
  notes:
    'read, write and write-only cover the keys with PREFIX, and channels the Redis channels with ' +
    "it; '' covers all. write includes reading. files, metrics, members, users, backup and " +
    'superuser take no prefix. read-table, write-table, create, alter, drop and schema take the ' +
    'name of a CQL table. role takes the name of another user, and gives all its grants.',
  takesConsistency: false,
  isWrite: true,
  run: (call) => grantsCode().runGrant(call),
}

export const revoke: Verb = {
  name: 'revoke',
  summary: 'take a permission from a user',
  operands: GRANT_OPERANDS,
  options: GRANT_OPTIONS,
  examples: ['revoke ryan write orders/', 'revoke grafana metrics'],
  notes:
    'Removes the grant with exactly this KIND and PREFIX, also for open connections. If the user ' +
    'has no such grant, the exit code is 1.',
  takesConsistency: false,
  isWrite: true,
  run: (call) => grantsCode().runRevoke(call),
}

export const token: Verb = {
  name: 'token',
  summary: 'print a token, or narrow, show or revoke one',
  operands: [
    { name: 'ACTION', optional: true, choices: ['narrow', 'show', 'revoke'] },
    { name: 'TOKEN', optional: true },
  ],
  options: [
    { name: 'user', value: 'NAME', summary: 'the user of the token; revoke: of all tokens' },
    { name: 'expires', value: 'DURATION', summary: 'how long the token is valid (default 30d)' },
    { name: 'read-only', summary: 'allow only reads' },
    {
      name: 'prefix',
      value: 'PREFIX',
      isData: true,
      summary: 'allow only keys and channels with this prefix',
    },
    { name: 'keyspace', value: 'NAME', summary: 'allow only keys of this keyspace, and channels' },
    { name: 'from', value: 'CIDR', summary: 'allow only these addresses, such as 10.0.0.0/8' },
    {
      name: 'certificate',
      value: 'FINGERPRINT',
      summary: 'allow only connections with the client certificate that has this SHA-256',
    },
    {
      name: 'token-file',
      value: 'PATH',
      summary: 'narrow, show, revoke: the file with the token (default: standard input)',
    },
  ],
  examples: [
    'token --user ryan --expires 30d',
    'token narrow --read-only --prefix orders/ --expires 1h --token-file ryan.token',
    'token show --token-file ryan.token',
    'token revoke --token-file ryan.token',
    'token revoke --user ryan',
  ],
  notes:
    "With --user, a node issues a token that has the user's permissions and works in HTTP, Redis " +
    'clients and the SDK. Without it, the command makes a token for HTTP from the secret: it ' +
    'covers all keys and files, and only a new secret revokes it. narrow and show need neither a ' +
    'node nor the secret. revoke takes a token or its id, and also ends the tokens that were ' +
    'narrowed from the same one.',
  takesConsistency: false,
  isWrite: true,
  isOffline: ({ operands: [action] }) => action === 'narrow' || action === 'show',
  run: (call) => tokensCode().runTokenVerb(call),
}

export const tls: Verb = {
  name: 'tls',
  summary: 'show which connections are encrypted, or require TLS for all',
  operands: [{ name: 'ACTION', optional: true, choices: ['require', 'optional'] }],
  options: [{ name: 'yes', summary: 'require: continue even if members or clients are not ready' }],
  examples: ['tls', 'tls require', 'tls optional'],
  notes:
    'require ends all plain connections and refuses new ones, on all nodes and without a ' +
    'restart. If members or clients are not ready, it names them and asks for confirmation. ' +
    'Short connections, such as those of curl, show only in PLAIN SINCE START. optional allows ' +
    'plain connections again.',
  takesConsistency: false,
  isWrite: true,
  run: (call) => tlsCode().runTls(call),
}
