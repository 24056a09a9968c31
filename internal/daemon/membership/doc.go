// Package membership has the plain values that describe members, and the rules about them: where a member
// listens, how healthy it is, which timing profile it can sustain, and its credentials.
//
// Package member runs a member. Code that only reads or reports these values imports this package instead.
package membership
