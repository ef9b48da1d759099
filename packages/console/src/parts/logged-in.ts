import { createContext } from 'preact'

/** False while the login form hides the views, which stay mounted. */
export const IsLoggedIn = createContext(true)
