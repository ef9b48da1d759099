import type { ParsedReply } from '@cassiopeia/protocol'

export type Reply = ParsedReply

/** Parses an integer or a score. */
export function numberOf(reply: Reply): number {
  return Number(String(reply).replace('inf', 'Infinity'))
}

export function optionalNumberOf(reply: Reply): number | undefined {
  return reply === undefined ? undefined : numberOf(reply)
}
