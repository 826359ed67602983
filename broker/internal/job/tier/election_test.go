package tier

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestOnlyALastingLackOfAControllerIsAFailure(t *testing.T) {
	f := func(refusals int, want bool) {
		t.Helper()
		h := nodetest.New(t)
		files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: storage.NewMemFS(1)})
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
