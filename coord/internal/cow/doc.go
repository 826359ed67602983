// Package cow provides an ordered map whose versions share memory, so that
// forking a map and comparing two versions cost little more than what changed.
package cow
