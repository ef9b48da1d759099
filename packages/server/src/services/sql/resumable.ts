import { BoundedMap } from '@cassiopeia/protocol'

/** What a node remembers of a subscription by HTTP, so that the same user can resume it by its id. */
export interface Resumable {
  readonly user: string
  readonly name: string
  /** The parsed parameter `table`. Kept as JSON, since substrings would pin the whole URL. */
  readonly tables: string | undefined
}

/** On a machine with lanes, lane 0 keeps the ids, because a client may come back to any lane. */
export interface ResumableIds {
  get(id: string): Resumable | undefined | Promise<Resumable | undefined>
  setNewest(id: string, known: Resumable): unknown
}

/** The most subscription ids that are remembered. The least recently used are dropped. */
const IDS_MAX = 20_000
/** The size limit for the `tables` fields of all remembered subscriptions together. */
const IDS_BYTES_MAX = 8 * 1024 * 1024

export function localIds(): ResumableIds {
  const weigh = ({ tables }: Resumable) => tables?.length ?? 0
  return new BoundedMap({ entriesMax: IDS_MAX, weightMax: IDS_BYTES_MAX, weigh })
}
