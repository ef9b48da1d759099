/** The most members of a cluster. Each member keeps state and a link for every other member. */
export const MEMBERS_MAX = 1_000
