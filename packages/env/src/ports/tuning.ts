/**
 * Lets a simulation lower thresholds and switch off shortcuts, so that rare paths become common. It
 * draws both from its seed. Neither may change an answer, only its cost.
 *
 * A limit at which requests are refused is read as a threshold whose `min` is its usual value. So
 * no seed lowers it; only a test that sets it by name does.
 *
 * Code asks once, when it is constructed. Names begin with the subsystem: 'paxos.busy-keys'.
 */
export interface Tuning {
  /** The value of a threshold: `usual`, or a whole number from `min` to `usual`. */
  threshold(name: string, usual: number, min: number): number
  /** Whether to use a shortcut, which is a faster second implementation of some work. */
  uses(shortcut: string): boolean
}

const USUAL: Tuning = Object.freeze({
  threshold: (_name: string, usual: number) => usual,
  uses: () => true,
})

/** The tuning of these ports. Without one, thresholds are as usual and all shortcuts are used. */
export function tuningOf(ports: { readonly tuning?: Tuning | undefined }): Tuning {
  return ports.tuning ?? USUAL
}
