import { useState } from 'preact/hooks'

const THEMES = ['system', 'light', 'dark'] as const
type Theme = (typeof THEMES)[number]
const STORAGE_KEY = 'cassiopeia-theme'

/** Applies the user's choice, or else the system's theme. */
export function applyTheme(theme: Theme = storedTheme()): void {
  document.documentElement.dataset.theme = theme
}

function storedTheme(): Theme {
  return THEMES.find((theme) => theme === localStorage.getItem(STORAGE_KEY)) ?? 'system'
}

export function ThemeChoice({ onChange }: { readonly onChange: () => void }) {
  const [theme, setTheme] = useState(storedTheme)
  const choose = (next: Theme) => {
    localStorage.setItem(STORAGE_KEY, next)
    applyTheme(next)
    setTheme(next)
    onChange()
  }
  return (
    <label class="theme">
      <span class="unseen">Theme</span>
      <select value={theme} onChange={(event) => choose(event.currentTarget.value as Theme)}>
        <option value="system">System theme</option>
        <option value="light">Light</option>
        <option value="dark">Dark</option>
      </select>
    </label>
  )
}
