/** The limit for a cluster's size. Each member keeps state and a link for every other one. */
export const MEMBERS_MAX = 1_000
