import { Fragment } from 'preact'
import { escapeKey, type KeyName, showKey } from '../api/key-name'

interface PrefixesProps {
  readonly verb: string
  readonly prefixes: readonly KeyName[]
}

/** Says which keys the user may read or change. Shows nothing if that is all keys, or none. */
export function Prefixes({ verb, prefixes }: PrefixesProps) {
  if (prefixes.length === 0 || prefixes.includes('')) return null
  return (
    <p class="lead">
      You may {verb} keys that begin with{' '}
      {prefixes.map((prefix, i) => (
        <Fragment key={escapeKey(prefix)}>
          {i > 0 && ', '}
          <span class="key">{showKey(prefix)}</span>
        </Fragment>
      ))}
    </p>
  )
}
