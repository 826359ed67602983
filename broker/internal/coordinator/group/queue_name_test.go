package group

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestShareSettingsReserveTheName(t *testing.T) {
	h, r := nodetest.New(t), newRig(t, 1)
	settings := SettingsOf(h.Node.Image(), "g")
	h.Must(settings.Set("share.order", new("key")))
	op, err := settings.Store("g")
	h.Must(err)
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{op}}))
	r.image = h.Node.Image()

	equal(t, "a native join", wire.CodeOf(r.join("b").err), wire.CodeInconsistentProtocol)
	r.newSharer("a").gets(0)
}
