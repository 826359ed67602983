package ledger

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

// Order 0 is paid in time, 1 never, and 2 too late.
var soundOrders = []Event{
	{Placed, 0, 1}, {Paid, 0, 2}, {Invoiced, 0, 5000}, {Shipped, 0, 3},
	{Placed, 1, 1}, {Invoiced, 1, 5000}, {Expired, 1, 5000},
	{Placed, 2, 1}, {Paid, 2, 2}, {Invoiced, 2, 5000}, {Shipped, 2, 5001}, {Expired, 2, 5000},
}

func readOrders(events []Event) (o *Orders, err error) {
	o = new(Orders)
	for i, e := range events {
		err = cmp.Or(err, o.Read(e, Place{Offset: int64(i)}, 5000))
	}
	return o, err
}

func expectFault(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestPlantedFaultsOfOrders(t *testing.T) {
	f := func(want string, from, to int, with ...Event) {
		t.Helper()
		o, err := readOrders(slices.Replace(slices.Clone(soundOrders), from, to, with...))
		expectFault(t, cmp.Or(err, o.Check()), want)
	}

	f("", 0, 0)
	f("is lost", 0, 1)
	f("shipped but not paid", 1, 2)
	f("no invoice", 2, 3)
	f("paid but not shipped", 3, 4)
	f("no time-out", 6, 7)
	f("overtaken", 0, 2, soundOrders[1], soundOrders[0])
	f("despite a cancellation", 0, 0, Event{Expired, 0, 5000})
	f("aborted transaction", 6, 7, Event{Expired, 1, 4000})
	f("1 ms early", 6, 7, Event{Expired, 1, 5001})
	for _, e := range soundOrders {
		f("duplicated", 0, 0, e)
	}
}

func TestPlantedFaultsOfCopies(t *testing.T) {
	log, _ := readOrders(soundOrders)
	f := func(want string, events []Event) {
		t.Helper()
		o, _ := readOrders(events)
		expectFault(t, o.Matches(log, Expired), want)
	}

	f("", soundOrders)
	f("1 of the log's 2 time-outs", soundOrders[:11])
	f("differs", soundOrders[1:]) // other offsets
	f("differs", []Event{{Placed, 0, 9}})
	f("not in the log", []Event{{Placed, 3, 1}})
}

func TestPlantedFaultsOfAQueue(t *testing.T) {
	var o Orders
	f := func(want string, order uint32, offset int64) {
		t.Helper()
		expectFault(t, o.Handled(Event{Shipped, order, 1}, Place{Offset: offset}), want)
	}

	f("", customers, 5)
	f("", customers, 5) // a redelivery
	f("", 1, 4)         // another key
	f("reordered", 0, 3)
	f("duplicated", 1, 6)
}

func TestDamagedEvents(t *testing.T) {
	e := Event{Paid, 7, 9}
	if got, err := ParseEvent(e.Key(), e.Value()); got != e {
		t.Fatal(got, err)
	}
	_, err := ParseEvent([]byte("order-8"), e.Value())
	expectFault(t, err, "damaged")
	for i := range eventBytes {
		value := e.Value()
		value[i] ^= 1
		_, err := ParseEvent(e.Key(), value)
		expectFault(t, err, "damaged")
	}
}
