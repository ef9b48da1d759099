import { sleep } from '@cassiopeia/env'
import {
  isTransient,
  type LogLevelAnswer,
  type LogLevelParams,
  type ProfileBegun,
  type ProfilePage,
  type ProfileParams,
} from '@cassiopeia/protocol'
import { type CallOptions, checkNames, OptionNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'

/** Options of `logLevel`. */
export interface LogLevelOptions extends CallOptions, LogLevelParams {}

/** Options of `profile`. `timeoutMs` limits each request, not the whole profile. */
export interface ProfileOptions extends CallOptions {
  /** How long the node is sampled, in milliseconds. 1 s to 5 minutes; default 30 s. */
  readonly durationMs?: number | undefined
  /** Called twice a second with the remaining time of the sampling, in milliseconds. */
  readonly onProgress?: ((leftMs: number) => void) | undefined
}

const PROFILE_MS = 30_000
const POLL_EVERY_MS = 500
/** The profile is fetched by polling. A busy node may fail this many polls in a row. */
const READ_FAILURES_MAX = 10
/** The timeout for ending a profile. It can be short, as nodes drop old profiles anyway. */
const END_TIMEOUT_MS = 1_000

export async function callLogLevel(
  caller: Caller,
  address: string,
  options: LogLevelOptions,
): Promise<LogLevelAnswer> {
  checkNames(options, new Set([...OptionNames.call, 'level', 'durationMs']))
  const { level, durationMs, ...call } = options
  const params = {
    ...(level !== undefined && { level }),
    ...(durationMs !== undefined && { durationMs }),
  }
  const target = caller.session.nodeAt(address)
  return await caller.call('log-level', params, ANY_NODE, call, { target })
}

export async function takeProfile(
  caller: Caller,
  address: string,
  options: ProfileOptions,
): Promise<Buffer> {
  checkNames(options, new Set([...OptionNames.call, 'durationMs', 'onProgress']))
  const { durationMs = PROFILE_MS, onProgress, ...call } = options
  const target = caller.session.nodeAt(address)
  const ask = async <Answer>(params: ProfileParams, given: CallOptions = call) =>
    caller.call<Answer>('profile', params, ANY_NODE, given, {
      target,
      isOnce: params.do === 'start',
    })
  const { id } = await ask<ProfileBegun>({ do: 'start', durationMs })
  const pages: Buffer[] = []
  try {
    for (let offset = 0, failures = 0; ; ) {
      const page = await ask<ProfilePage>({ do: 'read', id, offset }).catch((error: unknown) => {
        if (!isTransient(error) || failures >= READ_FAILURES_MAX) throw error
      })
      failures = page === undefined ? failures + 1 : 0
      if (page !== undefined && 'bytes' in page) {
        pages.push(page.bytes)
        offset += page.bytes.length
        if (offset >= page.totalBytes) return Buffer.concat(pages)
        continue
      }
      if (page !== undefined) onProgress?.(page.leftMs)
      await sleep(caller.session.waitPorts.timers, POLL_EVERY_MS)
    }
  } finally {
    await ask({ do: 'end', id }, { timeoutMs: END_TIMEOUT_MS }).catch(() => {})
  }
}
