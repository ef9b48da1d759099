/**
 * Sets thresholds and switches shortcuts. Answers never depend on either, only their cost does. A
 * simulation draws both from its seed, so that rare paths become common.
 *
 * A limit of the product is read as a threshold whose `min` is its usual value. No seed lowers it,
 * because requests are refused at a limit. Only a test that names it does.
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
