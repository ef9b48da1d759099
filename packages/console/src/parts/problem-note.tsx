import type { Problem } from '../api/problem'

export function ProblemNote({ problem }: { readonly problem: Problem }) {
  const { message, advice, code, mayBeApplied } = problem
  return (
    <div class="note bad" role="alert">
      <p>
        <strong>{sentence(message)}</strong>
        {advice !== undefined && ` ${sentence(advice)}`}
      </p>
      {mayBeApplied && (
        <p>The write may have been applied: check the value before you try again.</p>
      )}
      {code !== undefined && <p class="quiet code">{code}</p>}
    </div>
  )
}

/**
 * Capitalises a node's message and adds a full stop. Nodes send neither, because a message may be
 * part of a longer one.
 */
export function sentence(text: string): string {
  const first = text.slice(0, 1).toUpperCase() + text.slice(1)
  return /[.!?]$/.test(first) ? first : `${first}.`
}
