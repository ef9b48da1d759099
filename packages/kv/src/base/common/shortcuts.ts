import { type Ports, type Tuning, tuningOf } from '@cassiopeia/env'

/**
 * A shortcut is a faster second implementation of some work, for a common case. The option
 * `shortcutsOff` switches shortcuts off by name. docs/internals/architecture.md says what each
 * shortcut does, and how much it must save.
 */
export const SHORTCUTS = [
  // Plain operations
  'coordinator.read-at-hand',
  'coordinator.votes',
  'log.inline-syncs',

  // Atomic operations
  'paxos.busy-keys',
  'paxos.cell-differences',
  'paxos.idle-keys',
  'paxos.immediate-changes',
  'paxos.known-cells',
  'paxos.leaders',
  'paxos.sole-replica',

  // Transactions
  'transactions.batches',
  'transactions.pass-on',
  'transactions.read-at-hand',
  'transactions.single-key',
  'transactions.sole-commit',

  // Large collections
  'collections.guesses',
  'collections.kept-values',
  'collections.known-elements',
  'collections.sole-writes',

  // Redis clients
  'redis.batches',
  'redis.known-replies',
  'redis.lent-values',
  'redis.plain-requests',

  // CQL tables
  'tables.filters',
  'tables.indexes',
  'tables.row-by-key',

  // Repair and moves
  'moves.copy',
  'moves.ingest',
] as const

export type Shortcut = (typeof SHORTCUTS)[number]

export function usesShortcut(ports: Pick<Ports, 'tuning'>, shortcut: Shortcut): boolean {
  return tuningOf(ports).uses(shortcut)
}

/**
 * Returns a copy of `ports` for which `usesShortcut` is false for the named shortcuts. An unknown
 * name only causes a warning: no answer depends on a shortcut, and any release may remove one.
 */
export function withoutShortcuts(ports: Ports, names: readonly string[]): Ports {
  if (names.length === 0) return ports
  const unknown = names.filter((name) => !SHORTCUTS.some((each) => each === name))
  if (unknown.length > 0) {
    ports.logger.warn(`shortcutsOff: there is no shortcut ${unknown.join(', ')}`, {
      advice: `The shortcuts are ${SHORTCUTS.join(', ')}.`,
    })
  }
  const given = tuningOf(ports)
  const tuning: Tuning = {
    threshold: (name, usual, min) => given.threshold(name, usual, min),
    uses: (shortcut) => !names.includes(shortcut) && given.uses(shortcut),
  }
  return { ...ports, tuning }
}
