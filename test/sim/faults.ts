import type { LinkOptions } from '@cassiopeia/env'

/** Kinds of faults that a run may have; each seed switches its own set on. `draw-faults.ts` draws them. */
export const FAULT_KINDS = Object.freeze([
  // The network.
  'lose',
  'duplicate',
  'reorder',
  'corrupt',
  'delay',
  'slowLink',
  'split',
  'reset',
  'partition',
  'oneWay',
  'isolate',
  'bridge',
  'ring',
  'swizzle',
  'halfOpen',
  // Clocks.
  'skew',
  'jump',
  'drift',
  'strobe',
  'unset',
  // Processes.
  'kill',
  'powerCut',
  'pause',
  'restartStorm',
  'recoveryKill',
  'slowProcessor',
  // Disks.
  'slowDisk',
  'diskFull',
  'syncFail',
  'readFail',
  'writeFail',
  'rot',
] as const)

/** What happens where members change, which it does in runs of their own: see `members/`. */
export const MEMBER_KINDS = Object.freeze([
  'join',
  'add',
  'fullNewcomer',
  'drain',
  'remove',
  'replace',
  'wipe',
  'factor',
  'cancel',
  'leaderKill',
  'voterCut',
  'longPause',
] as const)
export type MemberKind = (typeof MEMBER_KINDS)[number]

/** Faults of whole datacenters, and of the links between them: see `datacenters/`. */
export const SITE_FAULT_KINDS = Object.freeze([
  'siteCut',
  'siteLink',
  'siteDown',
  'farClocks',
  'forwarderCrash',
] as const)
export type SiteFaultKind = (typeof SITE_FAULT_KINDS)[number]

/** Changes of datacenters. 'loseSpareSite' loses one that the home can do without. */
export const SITE_CHANGES = Object.freeze([
  'home',
  'siteFactor',
  'addSite',
  'drainSite',
  'loseSite',
  'loseSpareSite',
  'keyspaceLayout',
  'lateMap',
] as const)
export type SiteChange = (typeof SITE_CHANGES)[number]

/** Changes and faults of machines with lanes: see `lanes/`. */
export const LANE_KINDS = Object.freeze([
  'cores',
  'fewerCores',
  'laneKill',
  'lanePause',
  'laneWipe',
  'blockedPorts',
  'splitPowerCut',
  'splitDiskFull',
  'splitCancel',
  'splitDrain',
  'splitKeyspace',
] as const)
export type LaneKind = (typeof LANE_KINDS)[number]

/** Faults that could mislead the automatic removal of dead nodes: see `autopilot/`. */
export const AUTOPILOT_KINDS = Object.freeze([
  'longDeath',
  'flap',
  'rackDown',
  'blindLeader',
  'pausedLeader',
] as const)
export type AutopilotKind = (typeof AUTOPILOT_KINDS)[number]

/** What an operator of any kind carries out. */
export type MemberChange = MemberKind | SiteChange | LaneKind | AutopilotKind

/** Faults of runs with CQL tables: see `tables/draw-tables.ts`. */
export type TableFaultKind = 'ambush' | 'clientClocks' | 'stampLead' | 'indexDamage'

export type FaultKind =
  | (typeof FAULT_KINDS)[number]
  | MemberKind
  | SiteFaultKind
  | SiteChange
  | LaneKind
  | AutopilotKind
  | TableFaultKind
  /** All machines sleep, in runs of their own: see `sleep.test.ts`. */
  | 'sleep'

/** The changes by which a datacenter may leave the home, apart from its loss. */
export const HOME_KINDS: readonly FaultKind[] = ['home', 'keyspaceLayout']
/** The changes by which a datacenter may begin to count. */
export const LAYOUT_KINDS: readonly FaultKind[] = [...HOME_KINDS, 'siteFactor', 'addSite']

/** What happens to the world from `atMs` on, for `forMs`. Times are since the chaos began. */
export interface PlannedFault {
  readonly kind: FaultKind
  readonly atMs: number
  /** 0 for what has no end, such as a clock that was set. */
  readonly forMs: number
  readonly action: FaultAction
}

/**
 * What is done, in a few words that all kinds are made of: a 'swizzle' is many cuts, a 'restartStorm'
 * many kills. Faults may overlap: a link is cut while any cut of it lasts.
 */
export type FaultAction =
  /** All links, or one direction between two processes. */
  | { readonly type: 'links'; readonly options: Partial<LinkOptions>; readonly only?: Direction }
  | {
      readonly type: 'someLinks'
      readonly options: Partial<LinkOptions>
      readonly pairs: readonly Direction[]
    }
  | { readonly type: 'reset'; readonly between: Direction }
  | { readonly type: 'partition'; readonly groups: readonly (readonly string[])[] }
  /** Nothing passes in these directions; connections stay, half open. */
  | { readonly type: 'cuts'; readonly pairs: readonly Direction[] }
  | { readonly type: 'clockStep'; readonly node: number; readonly ms: number }
  /** As `clockStep`, and set back at the end. */
  | { readonly type: 'clockJump'; readonly node: number; readonly ms: number }
  /** It shows 1970, and is set at the end. */
  | { readonly type: 'clockUnset'; readonly node: number }
  /** To and fro by `ms`, again and again. */
  | { readonly type: 'strobe'; readonly node: number; readonly ms: number; everyMs: number }
  | { readonly type: 'clockRate'; readonly node: number; readonly wall: number; mono: number }
  | { readonly type: 'kill' | 'powerCut' | 'pause'; readonly node: number }
  | { readonly type: 'sleep'; readonly clocks: 'both' | 'wall' }
  | { readonly type: 'slowProcessor'; readonly node: number; readonly factor: number }
  | { readonly type: 'slowDisk'; readonly node: number; readonly factor: number }
  /** The disk has room for so many bytes more. */
  | { readonly type: 'diskFull'; readonly node: number; readonly roomBytes: number }
  | {
      readonly type: 'syncFail' | 'readFail' | 'writeFail'
      readonly node: number
      readonly probability: number
    }
  /** Bits of files flip, if the node is down; `draws` (0 to 1) say which. */
  | { readonly type: 'rot'; readonly node: number; readonly where: RotPlace; draws: number[] }
  /** `draws` (0 to 1) choose among the members of that moment, and between ways of doing it. */
  | {
      readonly type: 'members'
      readonly change: MemberChange
      readonly draws: readonly number[]
    }

export type Direction = readonly [from: string, to: string]

/**
 * The files in which bits flip. 'any': the node stops in order, and any of its files gets any kind
 * of damage. 'directory': an old copy replaces all its files.
 */
export type RotPlace = 'tables' | 'log' | 'hints' | 'any' | 'directory'

export interface People {
  readonly nodes: number
  readonly clients: number
}

export const nodeName = (index: number) => `node-${index}`
export const clientName = (index: number) => `client-${index}`

/** How far a wall clock may be off, either way, by 'skew'; and again by 'strobe'. */
export const SKEW_MAX_MS = 1_000
/** How far the clocks of one datacenter may be off, either way, by 'farClocks'. */
export const FAR_CLOCKS_MS = 4_000
/** How fast or slow a drifting clock may run. */
export const DRIFT_MAX = 0.01
/** The largest jump of a clock, as in Jepsen's clock nemesis. */
export const JUMP_MAX_MS = 288_000
/** A clock that was never set, or to another year: 13 years ahead. */
export const WILD_JUMP_MAX_MS: number = 13 * 365 * 24 * 3_600_000

/** Faults after which a node may stop by itself, rather than guess what is on its disk. */
export const STOPPING_TYPES: readonly FaultAction['type'][] = ['syncFail', 'readFail', 'writeFail']

/** Whether the power goes in such runs: then only what was synced is promised to stay. */
export const POWER_KINDS: readonly FaultKind[] = [
  'powerCut',
  'halfOpen',
  'siteDown',
  'forwarderCrash',
  'splitPowerCut',
]
