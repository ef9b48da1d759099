/**
 * A watch's consistency level. With 'QUORUM', the watch reports all writes acknowledged in the home
 * datacenter (which decides on QUORUM). With 'LOCAL_QUORUM', all in the caller's datacenter.
 */
export type WatchConsistency = 'QUORUM' | 'LOCAL_QUORUM'

export const WATCH_CONSISTENCIES: readonly WatchConsistency[] = Object.freeze([
  'QUORUM',
  'LOCAL_QUORUM',
])

/** Reads the level of a watch, in upper or lower case. @throws RangeError for any other text. */
export function parseWatchConsistency(text: string): WatchConsistency {
  const level = WATCH_CONSISTENCIES.find((each) => each === text.toUpperCase())
  if (level !== undefined) return level
  const levels = WATCH_CONSISTENCIES.join(' or ')
  throw new RangeError(`the level of a watch or mirror is ${levels}, not ${JSON.stringify(text)}`)
}

/** Which keys to watch: a single one, or all that begin with a prefix. */
export type WatchFilter = { readonly key: Buffer } | { readonly prefix: Buffer }

/**
 * Selects the keys with one of several prefixes, for a user with several grants. Node to node only.
 * It is used only in clusters that have users: a node that supports users also knows this filter.
 */
export interface PrefixesFilter {
  readonly prefixes: readonly Buffer[]
}

/**
 * Selects keys as they expire. Node to node only: one of the key's replicas reports the expiry, as
 * a cell without a value.
 */
export interface ExpiryFilter {
  readonly expired: true
}

/** Selects the rows of the CQL table with this number. Node to node only. */
export interface TableFilter {
  readonly table: number
  readonly keyspaceId: number
}

/**
 * The call 'watch', from a client: returns the next changes as soon as there are some, or nothing
 * after `waitMs`. Any node accepts it. The node that served the previous call keeps the watch's
 * state for a while. Any other node can continue from the cursor in the field `place`.
 */
export interface WatchParams<Filter = WatchFilter> {
  /** Chosen by the client, 32 hexadecimal digits. */
  readonly id: string
  readonly filter: Filter
  /** Absent: QUORUM. */
  readonly level?: WatchConsistency
  /** Where to continue: the `place` of an answer. Absent: start with changes from now on. */
  readonly place?: string
  /** The `number` of the last answer that the client has received; 0 for none. */
  readonly answered: number
  readonly waitMs: number
  /** Asks for `WatchAnswer.parents`. */
  readonly needsParents?: boolean
}

export interface WatchAnswer {
  readonly number: number
  /** Where to continue after these changes. */
  readonly place: string
  /** Set if changes may be missing before or among these. The text gives the reason. */
  readonly gap?: string
  /**
   * The new versions, including tombstones, concatenated. Each key's versions are in stamp order.
   */
  readonly cells: Buffer
  /** One byte per cell: `ChangeMark.valueless` if the value was overwritten before being sent. */
  readonly marks: Buffer
  /**
   * One stamp per cell: the version that the cell's atomic operation has replaced. An unknown
   * parent is an empty text. A cell names its own stamp if earlier versions may be missing.
   */
  readonly parents?: readonly string[]
  /**
   * The watch has reported every write acknowledged more than this many ms before this answer was
   * made, except for those lost in a `gap`. Absent if unknown.
   */
  readonly staleMs?: number
  /** How long the node has held the request. */
  readonly waitedMs?: number
  /** The time by the nodes' clocks, for judging expiry. */
  readonly wallMs?: number
  /** Echoes the `mark` of a 'watch-hurry' call, once all earlier writes have been reported. */
  readonly reached?: number
}

/**
 * The call 'watch-hurry', from a client. The node checks for changes now. It answers the watch `id`
 * once the answer includes every write that was acknowledged before this call.
 */
export interface HurryParams {
  readonly id: string
  /** Any number. It is returned as `reached`. */
  readonly mark: number
}

/** The call 'watch-end', from a client: frees a watch of keys or of a table, and ends its poll. */
export interface WatchEndParams {
  /** Absent: all watches of this connection. */
  readonly id?: string
}

/** Calls that a node answers only when it has something to report. */
export const LONG_POLLS: ReadonlySet<string> = new Set(['watch', 'cql-watch', 'sql-changes'])

/**
 * Long polls, and the calls of which each watch may have one beside its poll. Their number grows
 * with the number of watches, so they do not count against the limits of other calls.
 */
export const WATCH_METHODS: ReadonlySet<string> = new Set([
  ...LONG_POLLS,
  'watch-hurry',
  'watch-end',
])

/** Monotonic clocks of two machines differ in their rates by less than this. */
const RATE_DIFFERENCE_MAX = 0.002

/** Given `waitedMs` on another machine's clock, returns the least time that passed on ours. */
export function heldAtLeastMs(waitedMs: unknown): number {
  return typeof waitedMs === 'number' && waitedMs > 0 ? waitedMs * (1 - RATE_DIFFERENCE_MAX) : 0
}

/** Asks a node's journal for the changes that it has stored for the keys that `filter` selects. */
export interface ChangesParams {
  readonly filter: WatchFilter | PrefixesFilter | ExpiryFilter | TableFilter
  /** Where to continue: the `next` of an earlier answer. Absent: start with changes from now on. */
  readonly from?: ChangesCursor
  readonly waitMs: number
  /**
   * The name for the node's journal (its list of recent changes), if this call creates the journal:
   * 16 hexadecimal digits. A caller proposes a name to each node only once, so no node has two
   * journals with the same name.
   */
  readonly name?: string
}

/**
 * The call 'poll', node to node. It combines many `ChangesParams`, which are here called questions.
 * The node keeps a question across polls, until the question is answered, returned unanswered or
 * withdrawn. The node answers a poll as soon as there are changes for a question, after `waitMs`,
 * or when the next poll comes.
 */
export interface PollParams {
  /** The caller's id. */
  readonly follower: string
  /** Chosen by the caller. A new session ends the previous session and all its questions. */
  readonly session: string
  /** Counts the polls of the session from 0. A poll is refused if one before it is missing. */
  readonly number: number
  /** Only the questions that the node does not have yet. */
  readonly questions: readonly PollQuestion[]
  /** The ids of questions that no longer matter. */
  readonly withdrawn: readonly number[]
  readonly waitMs: number
}

export interface PollQuestion extends Omit<ChangesParams, 'waitMs'> {
  /** Unique within the session. */
  readonly id: number
}

/** If a question is not mentioned here, the node had no changes for it when it answered. */
export interface PollAnswer extends Pick<ChangesAnswer, 'epoch' | 'rowsEpoch'> {
  readonly answers: readonly (ChangesAnswer & { readonly id: number })[]
  /** The ids of questions that must be sent again, usually because this answer is full. */
  readonly returned: readonly number[]
  readonly waitedMs: number
  readonly wallMs: number
}

/** A position in a node's journal, the list of its latest changes. */
export interface ChangesCursor {
  /** Identifies the journal. A restarted node begins a new journal, without earlier changes. */
  readonly journal: string
  readonly number: number
}

export interface ChangesAnswer {
  readonly next: ChangesCursor
  /** Whether the journal has already dropped changes that came after the requested position. */
  readonly isCutOff?: boolean | undefined
  /** The changed cells, concatenated in the order in which the node has stored them. */
  readonly cells: Buffer
  /** `ChangeMark`s, one byte for each cell. */
  readonly marks: Buffer
  /**
   * The Paxos round (see `ROUND_BYTES`) of each cell with the mark `atomic`. May be absent if there
   * are no cells.
   */
  readonly rounds?: Buffer | undefined
  /** The epoch of the node's cluster map, if it has one. */
  readonly epoch?: number | undefined
  /** The last epoch that changed any partition's replicas or move. */
  readonly rowsEpoch?: number | undefined
  /** How long the node has held the question, and its wall clock. */
  readonly waitedMs?: number
  readonly wallMs?: number
}

export const ChangeMark = Object.freeze({
  /** The change may be old: it came as a hint, or Paxos has rewritten an earlier version. */
  late: 1,
  /** The value is large and was left out. */
  valueless: 2,
  /** Node to node only: the change is a Paxos proposal, which may not have been decided. */
  atomic: 4,
  /**
   * Not a change: repair has copied this key, and perhaps others, from another datacenter. This
   * mark and the next two are sent only node to node, in clusters with datacenters.
   */
  copied: 8,
  /** The change is late because it came as a hint. */
  hinted: 16,
  /** The atomic change is known to be decided, as it was stored outside the home datacenters. */
  decided: 32,
})

/**
 * The size of a Paxos round in `ChangesAnswer.rounds`: its ballot, then the stamp of the key's
 * version before that round. If that stamp is unknown, the ballot is repeated.
 */
export const ROUND_BYTES = 32
