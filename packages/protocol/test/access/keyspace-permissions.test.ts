import {
  colocatedKey,
  FILE_KEY_PREFIX,
  type Grant,
  type GrantKind,
  inKeyspace,
  keyspaceId,
  keyspacePrefix,
  LEASE_KEY_PREFIX,
  Permissions,
  parseStoredAccess,
  storedAccess,
  type User,
} from '../../src'

const SHOP = keyspaceId({ count: 1, number: 1 })
/** A later keyspace with the same number. */
const LATER = keyspaceId({ count: 2, number: 1 })

const grant = (kind: GrantKind, prefix: string | Buffer, id?: number): Grant => ({
  kind,
  prefix: Buffer.from(prefix),
  ...(id !== undefined && { keyspaceId: id }),
})
const userWith = (...grants: Grant[]): User => ({
  ...{ name: 'ann', sinceEpoch: 1, tokenEpoch: 1, isEnabled: true },
  ...{ passwords: [], byCertificate: false, grants, withheld: [] },
})
const of = (...grants: Grant[]) => Permissions.ofUser(userWith(...grants))
const key = (id: number, text: string | Buffer) => inKeyspace(id, Buffer.from(text))
const readable = (permissions: Permissions, text = 'carts/1') =>
  [0, SHOP, LATER].filter((id) => permissions.mayRead(key(id, text)))

describe('permissions in keyspaces', () => {
  it('a grant: covers its prefix in one keyspace only', () => {
    const inShop = of(grant('write', 'carts/', SHOP))
    expect(readable(inShop)).toEqual([SHOP])
    expect(readable(inShop, 'orders/1')).toEqual([])
    expect(inShop.mayWrite(key(SHOP, 'carts/1'))).toBe(true)
    expect(readable(of(grant('write', '')))).toEqual([0])
    expect(readable(of(grant('write-only', '', SHOP)))).toEqual([])
  })

  it("a grant of keyspace 0 that spells out another's prefix: covers nothing", () => {
    const sly = of(grant('write', keyspacePrefix(SHOP)))
    expect(readable(sly)).toEqual([])
    expect(sly.readableWithin(keyspacePrefix(SHOP)).isEmpty).toBe(true)
    expect(sly.readableWithin(Buffer.alloc(0)).isEmpty).toBe(true)
  })

  it("the cluster's own keys in a keyspace: no grant covers them", () => {
    const all = of(grant('write', '', SHOP), grant('files', ''))
    for (const own of [LEASE_KEY_PREFIX, FILE_KEY_PREFIX, key(SHOP, 'a')]) {
      expect(all.mayRead(key(SHOP, own))).toBe(false)
      expect(all.readableWithin(key(SHOP, own)).isEmpty).toBe(true)
    }
    expect(all.mayRead(colocatedKey(0, Buffer.from('a'), SHOP))).toBe(false)
  })

  it('a scan: is limited to the granted prefixes, each with the 18 bytes', () => {
    const some = of(grant('read', 'a/', SHOP), grant('read', 'b/', SHOP), grant('read', 'c/'))
    const { prefixes } = some.readableWithin(keyspacePrefix(SHOP))
    expect(prefixes).toEqual([key(SHOP, 'a/'), key(SHOP, 'b/')])
  })

  it('backup: reads all keyspaces, and writes none', () => {
    const backup = of(grant('backup', ''))
    expect(readable(backup)).toEqual([0, SHOP, LATER])
    expect(backup.mayWrite(key(SHOP, 'a'))).toBe(false)
    expect(readable(backup.onlyKeyspace(SHOP))).toEqual([SHOP])
  })

  it('restrictions of tokens: apply in keyspaces too, and survive forwarding', () => {
    const both = of(grant('write', ''), grant('write', '', SHOP))
    expect(both.readOnly().mayWrite(key(SHOP, 'a'))).toBe(false)
    expect(readable(both.readOnly())).toEqual([0, SHOP])
    expect(readable(both.within(Buffer.from('orders/')))).toEqual([])
    expect(readable(both.within(Buffer.from('carts/')))).toEqual([0, SHOP])
    const only = [0, SHOP, LATER, undefined].map((id) => readable(both.onlyKeyspace(id)))
    expect(only).toEqual([[0], [SHOP], [], []])
    expect(readable(Permissions.of(both.list))).toEqual([0, SHOP])
  })

  it('the cluster map: stores the id', () => {
    const users = [userWith(grant('read', 'a', SHOP), grant('read', 'a'))]
    const access = { users, revoked: [], tls: 'optional' } as const
    expect(parseStoredAccess(storedAccess(access))).toEqual(access)
  })
})
