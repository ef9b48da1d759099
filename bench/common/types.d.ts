/** The types of what the unannotated helpers in `common` and `peers` return. */

/** The result of `readFlags`. The flags in `Defaulted` have a default, and those in `Optional` none. */
export type Flags<Defaulted extends string, Optional extends string = never> = Record<
  Defaulted | 'repository',
  string
> &
  Partial<Record<Optional | 'out', string>> &
  Record<'json' | 'small', boolean>

/** A cluster that `withServers` has started. */
export interface Server {
  name: string
  peer: { name: 'cassio' | 'etcd' }
  addresses: string[]
  pids: number[]
  /** The directory of our version that runs. */
  checkout?: string
  version: string
  settings: string
}
