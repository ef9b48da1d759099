/** The most members of a cluster. Each one keeps a state, a counter and a link for each other. */
export const MEMBERS_MAX = 1_000
