package pairs

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

// fromKafka makes mirroring read the first site through its Kafka listener.
const fromKafka = "from-Kafka"

// Handlers are left out: Kafka has none.
func TestMirrorOfKafka(t *testing.T) {
	testenv.Long(t)
	others := []string{transactions, delays, delayTopics, racks, addedPartitions, moves, trash, quotas, acls, backups}
	for _, cleanup := range []string{compaction, tiering} {
		test(t, slices.Concat([]string{fromKafka, mirroring, cleanup}, others)...)
	}
}

// verifyCopy first waits for the delayed records, which cannot move over Kafka's protocol.
func (r *run) verifyCopy(target *site) {
	time.Sleep(pendingFor + 2*time.Second)
	all, err := target.admin.Operator().Mirrors().Verify(r.ctx, "dr", nil, nil)
	r.ok(err)
	for _, p := range all {
		if p.Difference != "" {
			r.t.Errorf("verification: %+v", p)
		}
	}
}
