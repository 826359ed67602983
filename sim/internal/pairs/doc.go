// Package pairs tests features together. It has only tests: one flow of orders, which each
// feature changes in its own way, and one set of checks. docs/reference/feature-pairs.md says what
// state each pair shares.
package pairs
