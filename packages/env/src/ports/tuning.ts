/**
 * Lets a simulation lower thresholds and switch off *shortcuts*, which are faster second
 * implementations of some work. Rare paths then become common. The seed decides which thresholds
 * and shortcuts change. Such a change may affect the cost of an answer, but never the answer.
 *
 * Lowering a limit at which requests are refused would change answers. So such a limit has a `min`
 * equal to its usual value: no seed lowers it, only a test that sets it by name.
 *
 * Components read their tuning once, when constructed. Names have the form 'paxos.busy-keys'.
 */
export interface Tuning {
  /** The value of a threshold: `usual`, or a whole number from `min` to `usual`. */
  threshold(name: string, usual: number, min: number): number
  /** Whether to use the shortcut with this name. */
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
