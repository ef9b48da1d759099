/** Former names of this package's exports. */

export {
  /** @deprecated Use `Sleeper`. */
  Sleeper as Rest,
} from '../sleep'
