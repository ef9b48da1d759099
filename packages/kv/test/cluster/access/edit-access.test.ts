import {
  type AccessEdit,
  type ClusterAccess,
  GRANT_KINDS,
  makeSessionId,
  NO_USERS,
  pack,
  passwordDigest,
  storedAccess,
  unpack,
} from '@cassiopeia/protocol'
import { parseStoredAccess } from '../../../../protocol/src/access/cluster-access'
import { SeededRandom } from '../../../../protocol/test/support'
import {
  ALL_REVOKED_MAX,
  editAccess,
  type HashedPassword,
  OWN_REVOKED_MAX,
  USERS_MAX,
} from '../../../src/cluster/access/edit-access'
import { parseEdit } from '../../../src/cluster/access/parse-edit'
import { PasswordHasher } from '../../../src/cluster/access/password-hasher'

const SEED = 33
const TERMS = { epoch: 5, passedMs: 0 }
const DAY_MS = 86_400_000

function addUser(name: string, prefixes: readonly string[]): AccessEdit<HashedPassword> {
  const grants = prefixes.map(
    (each) => ({ do: 'grant', kind: 'write', prefix: Buffer.from(each) }) as const,
  )
  return {
    do: 'add-user',
    name,
    rules: [{ do: 'add-password', hash: passwordDigest(name) }, ...grants],
  }
}

describe(`edits of users (seed ${SEED})`, () => {
  it('edits: random and malformed ones: refused, or idempotent and stored whole', () => {
    const random = new SeededRandom(SEED)
    const junk = () =>
      random.pick<unknown>([null, 7, 'default', 'a b', [], {}, Buffer.alloc(2_000)])
    const or = (...sound: unknown[]) => (random.chance(0.05) ? junk() : random.pick(sound))
    const rule = () => ({
      do: or('enable', 'disable', 'grant', 'grant', 'revoke', 'revoke-all', 'allow', 'withhold'),
      kind: or(...GRANT_KINDS),
      kinds: or(['read'], ['write', 'files']),
      categories: or(['read'], ['channels', 'write']),
      prefix: or(Buffer.alloc(0), Buffer.alloc(0), Buffer.from('a')),
    })
    let access = NO_USERS
    let changes = 0
    for (let i = 0; i < 3_000; i += 1) {
      const given = {
        do: or('add-user', 'change-user', 'set-user', 'remove-users', 'revoke-token', 'tls'),
        name: or('ann', 'bob'),
        names: or(['ann'], ['bob', 'ann']),
        rules: or([rule()], []),
        id: or(`${'f'.repeat(31)}${random.below(10)}`),
        mode: or('optional', 'required'),
      }
      try {
        const edit = parseEdit(given) as AccessEdit<never>
        const edited = editAccess(access, edit, TERMS)
        access = edited.access
        changes += edited.changed
        expect(editAccess(access, edit, TERMS).changed).toBe(0)
      } catch (error) {
        if (!/^CASSIO_(INVALID|REFUSED)$/.test((error as { code: string }).code)) throw error
      }
      expect(parseStoredAccess(unpack(pack(storedAccess(access))))).toEqual(access)
    }
    expect(changes).toBeGreaterThan(500)
  })

  it('edits: a thousand users with four grants each: fit, and one more is refused', () => {
    const prefixes = ['orders/', 'sessions/', 'services/web/', 'config/shop/']
    const [user] = editAccess(NO_USERS, addUser('a', prefixes), TERMS).access.users
    const users = Array.from({ length: USERS_MAX - 1 }, (_, i) => ({
      ...user!,
      name: `service-${i}`,
    }))
    const { access } = editAccess({ ...NO_USERS, users }, addUser('last', prefixes), TERMS)
    expect(() => editAccess(access, addUser('more', []), TERMS)).toThrow('can have 1000 users')
  })

  it('edits: too many bytes: growth is refused, but all tokens of a user can be revoked', () => {
    const revoked = Array.from(
      { length: 15_000 },
      (_, i) => `${i}`.padStart(24, '0') + 'f'.repeat(8),
    )
    const full: ClusterAccess = {
      ...editAccess(NO_USERS, addUser('ann', []), TERMS).access,
      revoked,
    }
    expect(() => editAccess(full, addUser('bob', []), TERMS)).toThrow('more than 256 KiB')
    const edit = { do: 'change-user', name: 'ann', rules: [{ do: 'revoke-tokens' }] } as const
    expect(editAccess(full, edit, { ...TERMS, epoch: 70_000 }).changed).toBe(1)
  })

  it('edits: users revoke their own ids: each has a bound, and administrators keep their space', () => {
    const idOf = (owner: string, i: number) =>
      makeSessionId(owner, Buffer.from(`${i}`.padStart(12, '0')), DAY_MS)
    const ids = (owner: string, length: number) => Array.from({ length }, (_, i) => idOf(owner, i))
    const { access } = editAccess(NO_USERS, addUser('ann', []), TERMS)
    const revoke = (revoked: readonly string[], owner: string, isOwn = true) =>
      editAccess(
        { ...access, revoked },
        { do: 'revoke-token', id: idOf(owner, 9_999), isOwn },
        TERMS,
      )
    const { revoked } = revoke(ids('ann', OWN_REVOKED_MAX - 1), 'ann').access
    expect(() => revoke(ids('ann', OWN_REVOKED_MAX), 'ann')).toThrow('has 256 revoked tokens')
    expect(() => revoke(ids('eve', ALL_REVOKED_MAX), 'ann')).toThrow('remembers 4096')
    expect(revoke(ids('ann', ALL_REVOKED_MAX), 'ann', false).changed).toBe(1)
    const all = { do: 'change-user', name: 'ann', rules: [{ do: 'revoke-tokens' }] } as const
    const freed = editAccess(revoke(revoked, 'bob').access, all, { ...TERMS, epoch: 6 }).access
    expect(freed.revoked).toEqual([idOf('bob', 9_999)])
  })

  it('edits: a revoked token has expired: its id is dropped two days later', () => {
    const id = '0'.repeat(24) + (DAY_MS / 1_000).toString(16).padStart(8, '0')
    const before = { ...NO_USERS, revoked: [id] }
    const after = (passedMs: number) =>
      editAccess(before, { do: 'tls', mode: 'required' }, { epoch: 2, passedMs }).access.revoked
    expect([after(3 * DAY_MS - 1), after(3 * DAY_MS)]).toEqual([[id], []])
  })
})

describe('password hasher', () => {
  it('hasher: one host sends many guesses: two run at a time, and another host is next', async () => {
    const running: { password: string; finish(): void }[] = []
    const hasher = new PasswordHasher({
      random: { bytes: (length: number) => Buffer.alloc(length) } as never,
      scrypt: (password) =>
        new Promise((resolve) =>
          running.push({ password: `${password}`, finish: () => resolve(password) }),
        ),
    })
    const hash = (password: string, host: string) =>
      hasher.hash(Buffer.from(password), Buffer.alloc(0), host)
    const guesses = Array.from({ length: 258 }, (_, i) => hash(`guess ${i}`, 'a'))
    void hash('one more', 'a')
    await expect(guesses[2]).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
    expect(hash('right', 'b')).toBe(hash('right', 'c'))
    expect(running).toHaveLength(2)
    for (const index of [0, 1]) {
      running[index]!.finish()
      await guesses[index]
    }
    expect(running.map(({ password }) => password)).toEqual([
      'guess 0',
      'guess 1',
      'one more',
      'right',
    ])
  })
})
