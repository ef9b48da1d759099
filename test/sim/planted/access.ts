import { Security } from '../../../packages/client/src/connection/security'
import { Visitor } from '../../../packages/kv/src/base/transport/acceptor'
import { CertificateTrust } from '../../../packages/kv/src/base/transport/certificate-trust'
import { NodeTls } from '../../../packages/kv/src/base/transport/node-tls'
import { PeerLink } from '../../../packages/kv/src/base/transport/peer-link'
import { AccessCalls } from '../../../packages/kv/src/cluster/access/access-calls'
import { AccessControl } from '../../../packages/kv/src/cluster/access/access-control'
import { UserDirectory } from '../../../packages/kv/src/cluster/access/authorization'
import { Login } from '../../../packages/kv/src/cluster/access/login'
import { PasswordGuard } from '../../../packages/kv/src/cluster/access/password-guard'
import { ConnectionSlot } from '../../../packages/kv/src/cluster/access/user-quotas'
import { Permissions } from '../../../packages/protocol/src/access/permissions'
import { AcceptorHandshake, DiallerHandshake } from '../../../packages/protocol/src/wire/handshake'
import { all, type PlantedBug, replace } from './planted-bug'
import { ROLE_BUGS, restoreWithoutWideGrants } from './roles'

export interface AccessBug {
  readonly name: string
  /** The rule of `test/sim/access` that it breaks. */
  readonly rule: string
  plant(): () => void
}

/** Changes what `UserDirectory.judge` is told about a token. */
// biome-ignore lint/suspicious/noExplicitAny: the fields of a token
function judgeToken(change: (token: any, user: any) => object): () => void {
  return replace(
    UserDirectory,
    'judgeToken',
    (judge) =>
      function (this: UserDirectory, token, user, ...rest) {
        return judge.call(this, { ...token, ...change(token, user) }, user, ...rest)
      },
  )
}

/** Bugs in logins, permissions and TLS. */
export const ACCESS_WORLD_BUGS: readonly AccessBug[] = [
  ...ROLE_BUGS,
  {
    name: 'the revocation of one token is ignored',
    rule: 'no-permission',
    plant: () => judgeToken(() => ({ id: '' })),
  },
  {
    name: 'tokens outlive their epoch',
    rule: 'no-permission',
    plant: () => judgeToken((_token, { tokenEpoch }) => ({ tokenEpoch })),
  },
  {
    name: 'the last caveat of a token is dropped',
    rule: 'no-permission',
    plant: () => judgeToken(({ caveats }) => ({ caveats: caveats.slice(0, -1) })),
  },
  {
    name: 'open connections keep their permissions',
    rule: 'no-permission',
    plant: () => replace(AccessControl, 'follow', () => () => () => {}),
  },
  {
    name: 'the connections of an expired token stay open',
    rule: 'expired-token',
    plant: () => replace(AccessControl, 'tick', () => () => {}),
  },
  {
    name: 'scans and watches are not limited to the readable keys',
    rule: 'foreign-key',
    plant: () =>
      replace(Login, 'readableWithin', () => (prefix) => Permissions.ROOT.readableWithin(prefix)),
  },
  {
    name: 'a change of users counts as confirmed by all members',
    rule: 'confirmed',
    plant: () => replace(AccessCalls, 'membersWithout', () => async () => []),
  },
  {
    name: 'the proof of the secret is not bound to the channel',
    rule: 'unverified-node',
    plant: () =>
      all(
        replace(
          DiallerHandshake,
          'onChallenge',
          (onChallenge) =>
            function (this: object, message, binding) {
              return onChallenge.call(this, message, binding && Buffer.alloc(32))
            },
        ),
        replace(
          AcceptorHandshake,
          'proofsOf',
          (proofsOf) =>
            function (this: { options: { binding?: Buffer } }, ...given) {
              this.options.binding &&= Buffer.alloc(32)
              return proofsOf.apply(this, given)
            },
        ),
      ),
  },
  {
    name: "a client does not check the node's certificate",
    rule: 'credentials-sent',
    plant: () =>
      replace(
        Security,
        'dialTls',
        (dialTls) =>
          function (this: Security, node) {
            const tls = dialTls.call(this, node)
            return tls && { context: tls.context }
          },
      ),
  },
  {
    name: 'a node does not renew its certificate',
    rule: 'certificate',
    plant: () => replace(NodeTls, 'tick', () => () => {}),
  },
  {
    name: 'a node ignores that TLS is required',
    rule: 'plain-text',
    plant: () => replace(NodeTls, 'follow', () => () => false),
  },
  {
    name: 'half a handshake may stay for ever',
    rule: 'left-open',
    plant: () =>
      replace(
        Visitor,
        'encrypt',
        (encrypt) =>
          function (this: Visitor, ...given) {
            encrypt.apply(this, given)
            const { connection } = this
            const destroy = connection.destroy.bind(connection)
            connection.destroy = () => connection.channel && destroy()
          },
      ),
  },
]

const PEER_CERTIFICATES = 'packages/kv/test/cluster/members/peer-certificates'

/** The same for `npm run simulate:sensitivity`, and some that only scenarios show. */
export const ACCESS_BUGS: readonly PlantedBug[] = [
  ...ACCESS_WORLD_BUGS.map(({ name, plant }): PlantedBug => {
    return {
      name: `access: ${name}`,
      plant,
      rig: 'tests',
      suites: ['test/sim/access/access'],
      tests: 'seeds',
      seedsFactor: 10,
    }
  }),
  {
    name: 'access: a restore drops a grant for all keyspaces',
    rig: 'tests',
    suites: ['test/formats/roles'],
    plant: restoreWithoutWideGrants,
  },
  {
    name: 'access: a link between nodes outlives its certificate',
    rig: 'tests',
    suites: [PEER_CERTIFICATES],
    plant: () => replace(CertificateTrust, 'problemOf', () => (certificate) => certificate.problem),
  },
  {
    name: 'access: links between nodes keep the certificates from before a renewal',
    rig: 'tests',
    suites: [PEER_CERTIFICATES],
    plant: () => replace(PeerLink, 'redial', () => () => {}),
  },
  {
    name: 'access: a node takes a certificate without asking its peers',
    rig: 'tests',
    suites: [PEER_CERTIFICATES],
    plant: () => replace(NodeTls, 'knowsCa', () => () => true),
  },
  {
    name: 'access: a remembered password is accepted while guesses are in progress',
    rig: 'tests',
    suites: ['packages/kv/test/cluster/access/password-guard'],
    plant: () => replace(PasswordGuard, 'mayUseShortcuts', () => () => true),
  },
  {
    name: 'access: a host that has sent the right password waits behind guesses again',
    rig: 'tests',
    suites: ['packages/kv/test/cluster/access/password-guard'],
    plant: () => replace(PasswordGuard, 'mayUseShortcuts', () => () => false),
  },
  {
    name: 'access: a closed connection still counts for its user',
    rig: 'tests',
    suites: ['packages/kv/test/cluster/access/user-quotas'],
    plant: () => replace(ConnectionSlot, 'close', () => () => {}),
  },
  {
    name: 'access: the cookie of a browser that has logged out stays valid',
    rig: 'tests',
    suites: ['packages/server/test/protocols/http/logout'],
    plant: () =>
      judgeToken(({ caveats }) => ({ caveats: caveats.filter((each: object) => !('id' in each)) })),
  },
  {
    name: 'access: each attempt of a change of users gets its own id',
    rig: 'tests',
    suites: ['packages/kv/test/cluster/access/edit-once'],
    plant: () =>
      replace(
        AccessCalls,
        'idOf',
        (idOf) =>
          function (this: AccessCalls) {
            return idOf.call(this, {})
          },
      ),
  },
]
