import type { ComponentChildren } from 'preact'
import { ScrollBox } from './scroll-box'

interface Column {
  readonly title: ComponentChildren
  readonly class?: string | undefined
}

/** A column of numbers, whose title is aligned to the right. */
export function numeric(title: string): Column {
  return { title, class: 'number' }
}

/** A column whose title is only for screen readers. */
export function untitled(title: string): Column {
  return { title: <span class="unseen">{title}</span> }
}

/** A table with its head. The table scrolls if it is wider than the screen. */
export function Table(props: {
  readonly label: string
  readonly class?: string
  /** A string is the title of a plain column. `false` and `undefined` are left out. */
  readonly columns: readonly (Column | string | false | undefined)[]
  /** One or more `tbody` elements. */
  readonly children: ComponentChildren
}) {
  const columns = props.columns.flatMap((each): Column[] => {
    if (typeof each === 'string') return [{ title: each }]
    return each ? [each] : []
  })
  return (
    <ScrollBox label={props.label}>
      <table class={props.class}>
        <thead>
          <tr>
            {columns.map((column, i) => (
              <th key={i} scope="col" class={column.class}>
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        {props.children}
      </table>
    </ScrollBox>
  )
}
