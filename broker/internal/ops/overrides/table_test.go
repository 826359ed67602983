package overrides

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func TestTable(t *testing.T) {
	h := nodetest.New(t)
	alter := func(node wire.NodeID, name, value string, unset ...string) error {
		put, err := command(h.Node.Image(), manageapi.AlterSettingsRequest{Node: node, Set: map[string]string{name: value}, Unset: unset})
		if err != nil {
			return err
		}
		return h.Submit(put)
	}
	h.Must(alter(1, "log-level", "debug"))
	h.Must(alter(0, "scrub-rate", "0"))
	h.Must(alter(0, "log-level", "warn", "scrub-rate"))
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: Table, Key: "0/of-a-later-version"}}}))
	h.Want(wire.CodeInvalidRequest, alter(9, "log-level", "warn"))
	h.Want(wire.CodeInvalidSetting, alter(0, "auth", "none"))
	h.Want(wire.CodeInvalidSetting, alter(0, "log-level", "warn", "log-level"))
	h.Want(wire.CodeInvalidSetting, alter(0, "scrub-rate", strings.Repeat("0", 65)))
	const want = "[{0 log-level warn cluster override} {0 log-level debug node override}] [{0 log-level warn cluster override}]"
	if got := fmt.Sprint(of(h.Node.Image(), 1), of(h.Node.Image(), 11)); got != want {
		t.Fatal(got)
	}
}
