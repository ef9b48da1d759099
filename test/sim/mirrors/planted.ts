import { Freshness } from '../../../packages/kv/src/replication/watch/freshness'
import { ChangeReader } from '../../../packages/mirror/src/change-reader'
import { Entries } from '../../../packages/mirror/src/entries'
import { MirrorCore } from '../../../packages/mirror/src/mirror-core'
import { MirrorDriver } from '../../../packages/mirror/src/mirror-driver'
import { replace, replaceGetter } from '../planted/planted-bug'

// biome-ignore lint/suspicious/noExplicitAny: bugs reach into private fields
type Inside = any
type Bugs = readonly (readonly [name: string, plant: () => () => void])[]

const onGapUnless = (isIgnored: (core: Inside) => boolean) =>
  replace(
    MirrorCore,
    'onGap',
    (original) =>
      function (this: Inside) {
        if (!isIgnored(this)) original.call(this)
      },
  )

/** Bugs in mirrors, which the model finds. */
export const MIRROR_BUGS: Bugs = [
  ['no scan follows a gap', () => onGapUnless(() => true)],
  ['a gap during a scan is ignored', () => onGapUnless((core) => core.scan.isRunning)],
  ['the stamps of deleted keys are forgotten', () => replace(Entries, 'remember', () => () => {})],
  [
    "keys expire by the host's clock",
    () =>
      replace(
        MirrorDriver,
        'flush',
        (original) =>
          function (this: Inside) {
            this.core.entries.offsetMs = this.ports.clock.wallMs() - this.nowMs()
            return original.call(this)
          },
      ),
  ],
  ['keys never expire', () => replace(Entries, 'expire', () => () => {})],
  [
    'a key that a scan does not show stays',
    () =>
      replace(
        MirrorCore,
        'scheduleRead',
        (original) =>
          function (this: Inside, name, nowMs, stamp) {
            if (stamp !== undefined) original.call(this, name, nowMs, stamp)
          },
      ),
  ],
  [
    'a version from before the scan is believed',
    () => replace(MirrorCore, 'mayPrecedeScan', () => () => false),
  ],
  [
    'a change without its value is taken as it is',
    () =>
      replace(
        MirrorCore,
        'onChange',
        (original) =>
          function (this: Inside, cell, _, nowMs) {
            original.call(this, cell, false, nowMs)
          },
      ),
  ],
  [
    'staleMs does not wait for reads',
    () =>
      replace(
        MirrorCore,
        'advance',
        (original) =>
          function (this: Inside, nowMs) {
            return { ...original.call(this, nowMs), currentMs: this.basisMs }
          },
      ),
  ],
  [
    'a slow reader claims to be as fresh as its mirror',
    () =>
      replaceGetter(
        ChangeReader,
        'currentMs',
        () =>
          function (this: Inside) {
            return this.store.state.currentMs
          },
      ),
  ],
]

/** Bugs in nodes, which only a cluster shows. */
export const FEED_BUGS: Bugs = [
  [
    'a feed that hears nothing claims to be current',
    () =>
      replace(
        Freshness,
        'advanceByQuorums',
        () =>
          function (this: Inside, nowMs) {
            this.seenMs = nowMs
          },
      ),
  ],
]
