// Package verify compares a mirror's copy with its source, one page of a partition at a time.
// It keeps no state; package mirrorcheck has the rules and sums up the pages.
package verify
