import type { Address } from './ports/network'

/** 'host:port', with brackets around an IPv6 host: '[::1]:9042'. For logs, errors and map keys. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** A connection calls `onDrain` when its write buffer has reached this size and then emptied. */
export const drainHighWaterBytes = 64 * 1024

/** A time in milliseconds since 1970 as '2025-01-31T12:00:00Z', for logs and errors. */
export function formatTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '')
}
