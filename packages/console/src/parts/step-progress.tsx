interface StepProgressProps {
  readonly text: string
  /** From 0 to 1, if it is known. */
  readonly share?: number
  readonly isRunning: boolean
  readonly onStop: () => void
}

/** Shows the progress of long-running work, and lets the user stop it. */
export function StepProgress({ text, share, isRunning, onStop }: StepProgressProps) {
  return (
    <div class="buttons">
      {isRunning && (
        <button type="button" onClick={onStop}>
          Stop
        </button>
      )}
      {share !== undefined && <progress value={share} max={1} aria-label="Progress" />}
      {/* The count is no status: it would be read out at each step. */}
      <span>
        <span role="status">{!isRunning && 'Stopped. '}</span>
        {text}
      </span>
    </div>
  )
}
