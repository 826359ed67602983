package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestMinRacksComesBackWherePossible(t *testing.T) {
	withBackupRig(t, 1, func(single *backupRig) {
		inRacks := func(c *broker.Config, _ *broker.Env) { c.Rack = fmt.Sprint(c.Node) }
		r := newBackupRig(single.t, 3, single.store, inRacks)
		r.ok(r.c.Operator().AlterTopicDefaults(r.ctx, client.TopicChange{Set: []wire.Setting{{Key: coord.KeyMinRacks, Value: "2"}}}))
		r.topic("inherits")
		r.topic("own", "min.insync.racks=3")
		r.backUp()
		f := func(other *backupRig, want string) {
			r.t.Helper()
			warned := strings.Contains(other.wait(other.restoreAll("")).Warning, "min.insync.racks than in the backup: inherits, own")
			image := other.Broker(1).Image()
			if got := fmt.Sprint(image.Topic("inherits").Config.MinRacks, image.Topic("own").Config.MinRacks, warned); got != want {
				r.t.Errorf("got the racks and warning %s, want %s", got, want)
			}
		}
		f(newBackupRig(r.t, 3, r.store, inRacks), "2 3 false")
		f(single, "1 1 true")
	})
}
