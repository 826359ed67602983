package tier

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestOnlyALastingLackOfAControllerIsAFailure(t *testing.T) {
	f := func(refusals int, want bool) {
		t.Helper()
		h := nodetest.New(t)
		files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: vfs.NewMemFS(1)})
		h.Must(err)
		s := newScenario(t, h, files, "")
		s.tier.Submit = func(cmd coord.Command, done func(coord.Result, error)) {
			if refusals == 0 {
				s.submit(cmd, done)
				return
			}
			refusals--
			done(coord.Result{}, wire.Errorf(wire.CodeNotLeader, "no controller is elected"))
		}
		h.Must(s.do("segment", "3"))
		s.pass(time.Minute)
		ptr, _ := lookup(h.Node.Image(), s.id)
		if failed := s.tier.count.errors.Load() > 0; failed != want || ptr.next() != 3 {
			t.Errorf("failure reported: %v, want %v; %s", failed, want, s.state())
		}
	}

	f(2, false)
	f(quietCommits+1, true)
}

func TestLastingCommitFailuresBackOff(t *testing.T) {
	h := nodetest.New(t)
	files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: vfs.NewMemFS(1)})
	h.Must(err)
	s := newScenario(t, h, files, "")
	h.Must(s.do("segment", "3"))
	s.pass(time.Minute)
	attempts, recoveries := 0, 0
	s.tier.Report = func(_ wire.PartitionID, err error) {
		if err == nil {
			recoveries++
		}
	}
	s.tier.Submit = func(_ coord.Command, done func(coord.Result, error)) {
		attempts++
		done(coord.Result{}, wire.Errorf(wire.CodeNotLeader, "no controller is elected"))
	}
	h.Must(s.do("segment", "3"))
	s.pass(20 * maxBackoff)
	if attempts > 25 || recoveries > 0 {
		t.Fatalf("%d attempts and %d recoveries without a controller, want at most 25 and none", attempts, recoveries)
	}
	s.tier.Submit = s.submit
	s.pass(2 * maxBackoff)
	if ptr, _ := lookup(h.Node.Image(), s.id); ptr.next() != 6 || recoveries != 1 {
		t.Fatalf("%d recoveries, want one; %s", recoveries, s.state())
	}
}
