// Package mutantswitch is what mutated code calls. It exists only in the overlay.
package mutantswitch

import (
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
)

var (
	selected, _ = strconv.Atoi(os.Getenv("MUTANT"))
	hits, _     = os.OpenFile(os.Getenv("MUTANT_HITS"), os.O_WRONLY|os.O_APPEND, 0)
	seen        [1 << 14]atomic.Bool
)

// On reports whether the mutant is selected. It is called only where that makes a difference.
func On(id int) bool {
	if hits != nil && !seen[id].Swap(true) {
		fmt.Fprintln(hits, id)
	}
	return id == selected
}

// Value returns the original or the mutated value.
func Value[T comparable](id int, original, mutated T) T {
	if original != mutated && On(id) {
		return mutated
	}
	return original
}

// Err drops an error.
func Err(id int, err error) error {
	if err != nil && On(id) {
		return nil
	}
	return err
}

// Results holds the results of a call, which Go passes on only without further arguments.
type Results[T any] struct {
	value T
	err   error
}

// Of collects the results of a call.
func Of[T any](value T, err error) Results[T] { return Results[T]{value, err} }

// Err drops the error.
func (r Results[T]) Err(id int) (T, error) { return r.value, Err(id, r.err) }

// Call drops a call.
func Call(id int, call func() error) error {
	if On(id) {
		return nil
	}
	return call()
}
