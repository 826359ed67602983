package retry

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestJudge(t *testing.T) {
	f := func(err error, want Verdict) {
		t.Helper()
		if got := Judge(err); got != want {
			t.Fatalf("judge(%v) = %+v, want %+v", err, got, want)
		}
	}

	f(wire.ErrConnLost, Verdict{Again: true, Stale: true})
	f(errors.New("anything"), Verdict{Again: true, Stale: true})
	f(fmt.Errorf("dial: %w", wire.ErrNotSent), Verdict{Definite: true, Again: true, Stale: true})
	f(fmt.Errorf("%w: %w", wire.ErrNotSent, wire.CodeTimeout), Verdict{Definite: true, Again: true, Stale: true})
	f(wire.CodeTimeout, Verdict{Again: true, Stale: true})
	f(wire.CodeStorageError, Verdict{Again: true, Stale: true})
	f(wire.CodeInternal, Verdict{})
	f(wire.CodeNotLeader, Verdict{Definite: true, Again: true, Stale: true})
	f(wire.CodeTooLarge, Verdict{Definite: true})
	f(&wire.Error{Code: wire.CodeBusy, RetryAfter: time.Second}, Verdict{Definite: true, Again: true, Wait: time.Second})
	f(Final(wire.CodeUnknownTopic), Verdict{Definite: true})
	f(wire.Code(999), Verdict{}) // a code of a later version promises nothing
}

func TestBackoff(t *testing.T) {
	b := Backoff{Min: 100 * time.Millisecond, Max: time.Second}
	f := func(n int, hint time.Duration, jitter float64, want time.Duration) {
		t.Helper()
		if got := b.After(n, hint, jitter); got != want {
			t.Fatalf("after(%d, %v, %v) = %v, want %v", n, hint, jitter, got, want)
		}
	}

	f(1, 0, 0, 100*time.Millisecond)
	f(2, 0, 0, 200*time.Millisecond)
	f(2, 0, 0.5, 150*time.Millisecond)
	f(4, 0, 0, 800*time.Millisecond)
	f(5, 0, 0, time.Second)
	f(1000, 0, 0, time.Second)
	f(1, 3*time.Second, 0.9, 3*time.Second) // the broker knows better
	f(1, 49*24*time.Hour, 0, time.Minute)   // but not everything
}
