package integration

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestShareSettingsAreCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1)
		b := newSite(t, network, store, "b", 1)
		a.create("orders", 1)
		a.must(a.Operator().AlterGroup(a.ctx, "pay", client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "key"}}}))
		spec := a.spec("dr")
		spec.Groups = []string{"pay"}
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(40 * time.Second)
		b.want("the topic is copied", b.Broker(1).Image().Topic("orders") != nil, true)
		b.want("order by key", group.SettingsOf(b.Broker(1).Image(), "pay").Share().ByKey, true)
	})
}
