// Package cow provides an ordered map whose versions share memory, so that
// forking a map and comparing two versions cost little more than what changed.
//
// The operations are functions. Go would compile methods again, for each kind of Map, in
// every package that can reach a coord.Image.
package cow
