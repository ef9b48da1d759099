import {
  CATEGORIES,
  FILE_KEY_PREFIX,
  type Grant,
  Permissions,
  PREFIX_GRANTS,
  type User,
} from '../../src'
import { check, SeededRandom } from '../support'

const SEED = 32

function userWith(grants: readonly Grant[], withheld: User['withheld'] = []): User {
  const login = { isEnabled: true, passwords: [], byCertificate: false }
  return { name: 'ryan', sinceEpoch: 2, tokenEpoch: 2, ...login, grants, withheld }
}

describe(`permissions (seed ${SEED})`, () => {
  it('permissions: random grants and caveats: the same answers as a plain model', () => {
    const random = new SeededRandom(SEED)
    const word = (max: number) =>
      Array.from({ length: random.below(max + 1) }, () => random.pick(['a', 'b'])).join('')
    for (let round = 0; round < 2_000; round += 1) {
      const grants = Array.from({ length: random.below(5) }, () => ({
        kind: random.pick(PREFIX_GRANTS),
        prefix: Buffer.from(word(3)),
      }))
      const withheld = CATEGORIES.filter(() => random.chance(0.1))
      const [limit, isReadOnly, asked, key] = [word(2), random.chance(0.3), word(2), word(4)]
      const narrowed = Permissions.ofUser(userWith(grants, withheld)).within(Buffer.from(limit))
      const permissions = isReadOnly ? narrowed.readOnly() : narrowed
      const covers = (...kinds: string[]) =>
        key.startsWith(limit) &&
        grants.some(({ kind, prefix }) => kinds.includes(kind) && key.startsWith(`${prefix}`))
      const mayRead = covers('read', 'write') && !withheld.includes('read')
      const mayWrite = covers('write', 'write-only') && !withheld.includes('write') && !isReadOnly
      // The key lies between other bytes, as in a request.
      const bytes = Buffer.from(`b${key}a`)
      const isScanned = permissions.readableWithin(Buffer.from(asked)).has(bytes, 1, key.length + 1)
      const what = () => `round ${round}`
      check(permissions.mayRead(bytes, 1, key.length + 1) === mayRead, what)
      check(permissions.mayWrite(bytes, 1, key.length + 1) === mayWrite, what)
      check(isScanned === (mayRead && key.startsWith(asked)), what)
    }
  })

  it("permissions: the cluster's own keys: no grant of keys covers them", () => {
    const file = Buffer.concat([FILE_KEY_PREFIX, Buffer.from('f')])
    const record = Buffer.from('\xff\0cassiopeia-transactions\0x', 'latin1')
    for (const prefix of [Buffer.alloc(0), Buffer.of(0xff), FILE_KEY_PREFIX, record]) {
      const keys = Permissions.ofUser(userWith([{ kind: 'write', prefix }]))
      expect([keys.mayRead(file), keys.mayWrite(file), keys.mayRead(record)]).not.toContain(true)
      expect(keys.readableWithin(FILE_KEY_PREFIX).isEmpty).toBe(true)
    }
    const named = Permissions.ofUser(userWith([{ kind: 'read', prefix: FILE_KEY_PREFIX }]))
    expect(named.readableWithin(Buffer.alloc(0)).isEmpty).toBe(true)
    const files = Permissions.ofUser(userWith([{ kind: 'files', prefix: Buffer.alloc(0) }]))
    expect([files.mayWrite(file), files.mayWrite(record)]).toEqual([true, false])
    expect([files.readOnly().mayRead(file), files.readOnly().mayWrite(file)]).toEqual([true, false])
    expect(files.within(FILE_KEY_PREFIX).mayRead(file)).toBe(false)
  })

  it('permissions: the history of backups: only the grant backup covers it', () => {
    const key = Buffer.from('\xff\0cassiopeia-history\0chain', 'latin1')
    const mayUse = (kind: 'backup' | 'write' | 'files') => {
      const permissions = Permissions.ofUser(userWith([{ kind, prefix: Buffer.alloc(0) }], []))
      return [permissions.mayRead(key), permissions.mayWrite(key)].join()
    }
    expect((['backup', 'write', 'files'] as const).map(mayUse)).toEqual([
      'true,true',
      'false,false',
      'false,false',
    ])
  })

  it('permissions: the grant backup: no cuts for a user whose reading is withheld', () => {
    const grants = [{ kind: 'backup', prefix: Buffer.alloc(0) }] as const
    const mayCut = (withheld: User['withheld']) =>
      Permissions.ofUser(userWith(grants, withheld)).has('backup')
    expect([mayCut([]), mayCut(['write']), mayCut(['read'])]).toEqual([true, true, false])
  })

  it("permissions: the root user's permissions, narrowed or copied: are no longer root", () => {
    const { ROOT } = Permissions
    const derived = [ROOT.readOnly(), ROOT.within(Buffer.alloc(0)), Permissions.of(ROOT.list)]
    expect(derived.map(({ isRoot }) => isRoot)).toEqual([false, false, false])
    expect(derived.map((each) => each.has('users'))).toEqual([false, false, true])
  })
})
