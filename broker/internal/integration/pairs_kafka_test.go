package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

// pairFromKafka makes mirroring read the first site through its Kafka listener.
const pairFromKafka = "from-Kafka"

// Handlers are left out: Kafka has none.
func TestMirrorOfKafka(t *testing.T) {
	testenv.Long(t)
	others := []string{pairTransactions, pairDelays, pairDelayTopics, pairRacks, pairAddedPartitions, pairMoves, pairTrash, pairQuotas, pairACLs, pairBackups}
	for _, cleanup := range []string{pairCompaction, pairTiering} {
		testTogether(t, slices.Concat([]string{pairFromKafka, pairMirroring, cleanup}, others)...)
	}
}

// verifyCopy first waits for the delayed records, which cannot move over Kafka's protocol.
func (r *pairRun) verifyCopy(target *pairSite) {
	time.Sleep(pendingFor + 2*time.Second)
	all, err := target.admin.Operator().Mirrors().Verify(r.ctx, "dr", nil, nil)
	r.ok(err)
	for _, p := range all {
		if p.Difference != "" {
			r.t.Errorf("verification: %+v", p)
		}
	}
}
