package upstream

import (
	"cmp"
	"fmt"
	"time"
)

// FetchWait is for how long a source holds a fetch that finds no records.
const FetchWait = 500 * time.Millisecond

// A Route is one connection to the source. It has one fetch at a time, which ends
// when its batches are committed here.
type Route struct {
	Addr   string
	Number int
}

// Compare orders routes by address and number.
func (r Route) Compare(other Route) int {
	return cmp.Or(cmp.Compare(r.Addr, other.Addr), cmp.Compare(r.Number, other.Number))
}

func (r Route) key() string { return fmt.Sprint(r.Addr, "#", r.Number) }

// The numbers of the routes that do not copy.
const (
	AdminRoute = -1
	CheckRoute = -2
)
