import type { MembersParams, MembersRequest } from '@cassiopeia/protocol'
import { checkNames } from '../call-options'

const NAMES: ReadonlySet<string> = new Set(['action', 'change', 'epoch', 'isRepeat'])

/** The argument of `client.members`. */
export interface MembersOptions extends Omit<MembersParams, 'wish'> {
  /** The change to plan or begin. */
  readonly change?: MembersRequest
}

/**
 * Converts the options to the wire format, in which `change` is called `wish`.
 * @throws TypeError for an unknown option.
 */
export function membersParams(options: MembersOptions): MembersParams {
  checkNames(options, NAMES)
  const { change, ...params } = options
  return change === undefined ? params : { ...params, wish: change }
}
