// biome-ignore lint/style/noRestrictedImports: the comparison reaches nothing outside.
import { isDeepStrictEqual } from 'node:util'
import type { MembersParams, MembersRequest } from '@cassiopeia/protocol'
import { checkNames } from '../call-options'

const NAMES: ReadonlySet<string> = new Set(['action', 'change', 'wish', 'epoch', 'isRepeat'])

/** The argument of `client.members`. */
export interface MembersOptions extends MembersParams {
  /** The change to plan or begin. */
  readonly change?: MembersRequest
  /** @deprecated Use `change`. */
  readonly wish?: MembersRequest
}

/** @deprecated Use `MembersRequest`. */
export type MembersWish = MembersRequest

/**
 * Converts the options to the wire format, in which `change` is called `wish`.
 * @throws TypeError for an unknown option, or if `change` and `wish` are both given, and differ.
 */
export function membersParams(options: MembersOptions): MembersParams {
  checkNames(options, NAMES)
  const { change, ...params } = options
  if (change === undefined) return params
  if (params.wish !== undefined && !isDeepStrictEqual(change, params.wish)) {
    throw new TypeError('wish is the former name of change, and they differ: give only change')
  }
  return { ...params, wish: change }
}
