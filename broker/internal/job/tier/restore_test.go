package tier

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestRestoredTopicListsNoQueues(t *testing.T) {
	if got, err := restoredSettings([]wire.Setting{{Key: coord.KeyBacklogQueues, Value: "jobs"}}, nil); len(got) > 0 || err != nil {
		t.Errorf("got %v, %v; want no setting", got, err)
	}
}

func TestSecureTopicRestoresOnlyWithLogins(t *testing.T) {
	requireLogins := func(h *nodetest.Host) {
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: auth.RequiredTable, Key: auth.RequiredKey, Value: []byte(auth.LoginsOn)}}}))
	}
	files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: vfs.NewMemFS(1)})
	if err != nil {
		t.Fatal(err)
	}
	source := newScenario(t, nodetest.New(t), files, "")
	source.Must(source.do("segment", "2"))
	source.pass(10 * time.Second)
	requireLogins(source.Host) // after the first heads
	source.Must(source.do("segment", "2"))
	source.pass(10 * time.Second)

	h := nodetest.New(t)
	tier := New(Config{Store: files, Work: h.Work, Now: h.Now, NewID: h.NewID, Uploads: 1, CacheBytes: 64 << 20, Image: h.Node.Image, Watch: h.Set.Watch()})
	req := &wire.RestoreTopicRequest{Request: h.NewID(), Name: "t"}
	if _, err := tier.planRestore(req); !errors.Is(err, wire.CodeInvalidRequest) || !strings.Contains(err.Error(), "requires logins") {
		t.Fatalf("a restore into an open cluster: got %v, want a refusal", err)
	}
	requireLogins(h)
	cmd, err := tier.planRestore(req)
	h.Must(err)
	h.Must(h.Submit(cmd))
}
