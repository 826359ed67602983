package sender

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

// Each record gets one callback, in order and with its own offset.
func TestCallbacksOfEverySlice(t *testing.T) {
	f := func(seed uint64) {
		t.Helper()
		rnd := rand.New(rand.NewPCG(seed, 1))
		var r callbacks
		var reported, want []string
		call := 0
		for range rnd.IntN(9) {
			at := len(want)
			call++
			if n := rnd.IntN(4); n == 0 {
				want = append(want, fmt.Sprint(call, ":0"))
				id := call
				r.add(callbackFunc(func(a Ack, _ error) { reported = append(reported, fmt.Sprint(id, ":0@", a.Offset)) }))
			} else {
				id, from := call, rnd.IntN(5)
				for i := range n {
					want = append(want, fmt.Sprint(id, ":", from+i))
				}
				r.addRun(runFunc(func(from, to int, a Ack, _ error) {
					for i := from; i < to; i++ {
						reported = append(reported, fmt.Sprint(id, ":", i, "@", a.Offset+wire.Offset(i-from)))
					}
				}), from)
				r.extend(int32(n))
			}
			if int(r.records) <= at {
				t.Fatalf("seed %d: %d records after %d", seed, r.records, at)
			}
		}
		for from := range len(want) + 1 {
			for to := from; to <= len(want); to++ {
				part := r.slice(int32(from), int32(to))
				reported = nil
				part.report(Ack{Offset: 1000}, nil, nil)
				var expect []string
				for i, w := range want[from:to] {
					expect = append(expect, fmt.Sprint(w, "@", 1000+i))
				}
				if !slices.Equal(reported, expect) || int(part.records) != to-from {
					t.Fatalf("seed %d, records %d to %d: reported %v, want %v", seed, from, to, reported, expect)
				}
			}
		}
	}
	for seed := range uint64(500) {
		f(seed)
	}
}

func TestCallbacksWithoutOffset(t *testing.T) {
	var r callbacks
	var reported []wire.Offset
	note := func(a Ack, err error) {
		if err != ErrClosed {
			t.Error(err)
		}
		reported = append(reported, a.Offset)
	}
	r.add(nil)
	r.add(callbackFunc(note))
	r.addRun(nil, 0)
	r.extend(3)
	r.addRun(runFunc(func(from, to int, a Ack, err error) { note(a, err) }), 3)
	r.extend(2)
	r.add(callbackFunc(note))
	r.report(Ack{Offset: -1}, nil, ErrClosed)
	if want := []wire.Offset{-1, -1, -1}; !slices.Equal(reported, want) {
		t.Fatalf("reported %v, want %v", reported, want)
	}
	r.reset()
	r.report(Ack{}, nil, nil)
	if len(reported) != 3 || r.records != 0 {
		t.Fatalf("reported %v after a reset", reported)
	}
}

func TestRepeatsSplitRuns(t *testing.T) {
	var r callbacks
	var reported []string
	single := callbackFunc(func(a Ack, _ error) { reported = append(reported, fmt.Sprint(a.Offset, a.Repeat)) })
	r.add(single)
	r.addRun(runFunc(func(from, to int, a Ack, _ error) {
		reported = append(reported, fmt.Sprint(from, to, a.Offset, a.Repeat))
	}), 50)
	r.extend(6)
	r.add(single)
	r.add(single)
	r.report(Ack{Offset: 100}, []int32{0, 3, 4, 8}, nil)
	want := []string{"100 true", "50 52 101 false", "52 53 103 true", "53 54 104 true", "54 56 105 false", "107 false", "108 true"}
	if !slices.Equal(reported, want) {
		t.Fatalf("reported %q, want %q", reported, want)
	}
}
