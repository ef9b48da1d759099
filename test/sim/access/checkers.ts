import {
  type AccessHistory,
  type Credential,
  count,
  factsOf,
  type Request,
  TWIN,
  wallMsAt,
} from './history'

/**
 * Judges a history by a model that shares no code with the nodes' checks. The grants come from the
 * cluster maps, which `checkEdits` compares with the administrator's commands. The ends of
 * passwords and tokens come from these commands alone.
 */

/** The connections of a token are closed this long after its expiry, at the latest. */
const EXPIRY_MS = 2_000
/** Plain connections may finish their requests for this long when TLS becomes required. */
const PLAIN_GRACE_MS = 3_000

/** A map that a node has used during a request. */
interface Candidate {
  readonly epoch: number
  readonly facts: ReadonlySet<string>
  /** The epoch that the node had reached when the client was created. */
  readonly loginEpoch: number
}

/** Adds the violations that show only in the whole history. */
export function check(history: AccessHistory): void {
  const facts = new Map([...history.maps].map(([epoch, { access }]) => [epoch, factsOf(access)]))
  checkEdits(history, facts)
  checkConfirmations(history)
  checkRoles(history, facts)
  for (const request of history.requests) checkRequest(history, facts, request)
}

type FactsByEpoch = ReadonlyMap<number, ReadonlySet<string>>

/** An acknowledged edit holds in all maps, until a later edit asks for the opposite. */
function checkEdits({ edits, maps, violations }: AccessHistory, facts: FactsByEpoch): void {
  for (const [index, { name, wants, answer }] of edits.entries()) {
    if (answer === undefined) continue
    for (const [fact, isWanted] of wants) {
      const opposite = edits.slice(index + 1).find((later) => later.wants.get(fact) === !isWanted)
      const untilMs = opposite?.beginMs ?? Number.POSITIVE_INFINITY
      for (const [epoch, { firstMs }] of maps) {
        if (epoch < answer.epoch || firstMs >= untilMs) continue
        if (facts.get(epoch)!.has(fact) === isWanted) continue
        violations.push(`undone: "${name}" of epoch ${answer.epoch} does not hold in ${epoch}`)
      }
    }
  }
}

/** No map has a cycle of roles, and `IF NOT EXISTS` never changes a password. */
function checkRoles({ maps, violations }: AccessHistory, facts: FactsByEpoch): void {
  const firstHashes = new Map<number, string>()
  for (const [epoch, { access }] of maps) {
    for (const { name, sinceEpoch, passwords } of access.users) {
      if (rolesOf(name, facts.get(epoch)!).has(name)) violations.push(`cycle: ${name} in ${epoch}`)
      if (!name.startsWith(TWIN)) continue
      const hashes = Buffer.concat(passwords).toString('hex')
      if (!firstHashes.has(sinceEpoch)) firstHashes.set(sinceEpoch, hashes)
      if (firstHashes.get(sinceEpoch) !== hashes) violations.push(`password-reset: in ${epoch}`)
    }
  }
}

function rolesOf(user: string, facts: ReadonlySet<string>, found = new Set<string>()): Set<string> {
  for (const fact of facts) {
    const role = fact.startsWith(`${user} role `) && fact.split(' ')[2]
    if (role && !found.has(role)) rolesOf(role, facts, found.add(role))
  }
  return found
}

/** A member that has confirmed an edit never uses an earlier map again, nor after a restart. */
function checkConfirmations({ edits, maps, epochs, violations }: AccessHistory): void {
  for (const { name, answer } of edits) {
    if (answer === undefined) continue
    const members = maps.get(answer.epoch)?.members ?? []
    for (const address of members.filter((each) => !answer.pending.includes(each))) {
      const used = epochsUsed(epochs.get(address) ?? [], answer.atMs, Number.POSITIVE_INFINITY)
      if (used.every((epoch) => epoch >= answer.epoch)) continue
      violations.push(`confirmed: ${address} has used epoch ${Math.min(...used)} after "${name}"`)
    }
  }
}

function checkRequest(history: AccessHistory, facts: FactsByEpoch, request: Request): void {
  const { session, verb, key, beginMs, endMs, outcome } = request
  const { credential, fault, isPlain, pinned = 'any node' } = session
  const violate = (rule: string) =>
    history.violations.push(
      `${rule}: ${verb} ${key} by ${session.machine} (${credential.kind} of ${credential.user}) ` +
        `at ${pinned}, from ${beginMs} to ${endMs} ms: ${outcome}`,
    )
  const during = (fromMs: number) => candidatesOf(history, facts, request, fromMs)
  if (outcome === 'CASSIO_FORBIDDEN' && verb !== 'scan') {
    if (during(beginMs).every((map) => isGranted(request, map))) violate('wrongly-refused')
  }
  if (outcome !== 'ok') return
  // The proof of the secret makes up for a bad certificate, but not for two channels.
  if (credential.kind === 'secret' ? fault === 'man-in-the-middle' : fault !== undefined) {
    violate('unverified-node')
  }
  if (isPlain && during(beginMs - PLAIN_GRACE_MS).every((map) => map.facts.has('tls required'))) {
    violate('plain-text')
  }
  if (credential.kind === 'secret') return
  const { expiresWallMs = Number.POSITIVE_INFINITY } = credential
  if (wallMsAt(history, beginMs - EXPIRY_MS) > expiresWallMs) violate('expired-token')
  const allowing = during(beginMs).filter(
    (map) => isValid(credential, map) && isGranted(request, map),
  )
  if (allowing.length === 0) {
    violate(verb === 'scanned' || verb === 'watched' ? 'foreign-key' : 'no-permission')
  } else if (
    history.edits.some(
      ({ answer }) =>
        answer && answer.atMs < beginMs && allowing.every(({ epoch }) => epoch < answer.epoch),
    )
  ) {
    count(history, 'served by an old map')
  }
}

function candidatesOf(
  { epochs }: AccessHistory,
  facts: FactsByEpoch,
  { session, endMs }: Request,
  fromMs: number,
): Candidate[] {
  const nodes = [...epochs].filter(([address]) => (session.pinned ?? address) === address)
  return nodes.flatMap(([, steps]) => {
    const loginEpoch = Math.max(0, ...epochsUsed(steps, 0, session.beginMs))
    const used = epochsUsed(steps, fromMs, endMs)
    return used.map((epoch) => ({ epoch, facts: facts.get(epoch)!, loginEpoch }))
  })
}

function epochsUsed(
  steps: readonly { fromMs: number; epoch: number | undefined }[],
  fromMs: number,
  toMs: number,
): number[] {
  return steps.flatMap((step, index) => {
    const isOver = (steps[index + 1]?.fromMs ?? Number.POSITIVE_INFINITY) < fromMs
    return isOver || step.fromMs > toMs || step.epoch === undefined ? [] : [step.epoch]
  })
}

function isValid({ user, validity }: Credential, { epoch, facts, loginEpoch }: Candidate): boolean {
  if (epoch >= validity.endedEpoch || loginEpoch >= validity.replacedEpoch) return false
  return facts.has(`${user} enabled`)
}

function isGranted({ session, verb, key }: Request, { facts }: Candidate): boolean {
  const { kind, user, isReadOnly, prefixes = [] } = session.credential
  // A scan is judged by the keys that it shows.
  if (kind === 'secret' || verb === 'scan') return true
  if (verb === 'users' || !prefixes.every((prefix) => key.startsWith(prefix))) return false
  const holders = [user, ...rolesOf(user, facts)]
  const may = (category: string, ...grants: string[]) =>
    holders
      .filter((name) => !facts.has(`${name} withholds ${category}`))
      .flatMap((name) => grants.flatMap((grant) => [`${name} ${grant}`, `${name} * ${grant}`]))
      .some((start) => [...facts].some((fact) => `${start} ${key}`.startsWith(fact)))
  if (verb === 'select') return may('read', 'read-table')
  if (verb === 'insert') return may('write', 'write-table')
  const mayRead = may('read', 'read', 'write')
  const mayWrite = !isReadOnly && may('write', 'write', 'write-only')
  if (verb === 'set') return mayWrite
  return verb === 'increment' ? mayRead && mayWrite : mayRead
}
