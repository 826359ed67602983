// Package spelling finds the name that a user probably meant, for "did you mean" in errors.
// A suggestion is only shown, never applied.
package spelling
