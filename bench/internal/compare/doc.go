// Package compare finds the differences between two sets of benchmark results
// that exceed the variation within each.
package compare
