package dataplane

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/mem"
)

func TestReservations(t *testing.T) {
	budget := mem.NewBudget(100)
	d := &Plane{reservations: reservations{budget: budget}}
	var all [6]Reservation
	var granted []int
	reserve := func(i int, bytes int64) {
		if err := d.Reserve(&all[i], bytes, func() { granted = append(granted, i) }); err != nil {
			t.Fatal(err)
		}
	}
	want := func(used int64, order ...int) {
		t.Helper()
		if budget.Used() != used || !slices.Equal(granted, order) {
			t.Fatalf("%d bytes are used and %v granted; want %d and %v", budget.Used(), granted, used, order)
		}
		granted = nil
	}

	reserve(0, 40)
	reserve(1, 20) // more than half in all
	reserve(2, 5)  // it fits, but must not overtake
	want(40, 0)
	all[0].shrink(25)
	want(50, 1, 2)
	for i := range 3 {
		all[i].Release()
	}
	want(0)

	budget.TryTake(95) // by the requests that wait
	reserve(3, 30)
	reserve(4, 30)
	want(95, 3)
	all[3].Release()
	want(95, 4)

	for range maxWaitingReservations {
		d.Reserve(new(Reservation), 30, func() {})
	}
	if err := d.Reserve(&all[5], 1, nil); err != errMemory {
		t.Fatalf("a full queue returns %v", err)
	}
}
