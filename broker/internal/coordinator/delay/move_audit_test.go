package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// The count is the last step at which a planned promotion can be cancelled.
func TestPromotionIsRefusedWhileADeliveryIsUnrecorded(t *testing.T) {
	r := newRig(t)
	var auditErr error = wire.CodeTimeout
	r.c.config.Delivered = func(_ wire.PartitionID, _ wire.Offset, _ []Run, done func(error)) { done(auditErr) }
	id := r.add(0, "due", time.Second)
	r.add(0, "pending", time.Hour)
	r.wantAfter(3*time.Second, 0, "due")

	r.mirroring.Role = coord.MirrorSealed
	count := func(done func(error)) {
		req := &wire.ExportDelaysRequest{Target: id.Target, CountOnly: true}
		r.c.Export(req, func(_ *wire.ExportDelaysResponse, err error) { done(err) })
	}
	for range 3 { // the refusal outlasts the retries
		r.expect(wire.CodeBusy, count)
		r.Advance(maxRetryPause)
	}

	auditErr = nil
	r.wantAfter(2*maxRetryPause, 0, "due")
	r.expect(wire.CodeOK, count)
	if got := r.export(wire.CodeOK, nil); len(got) != 1 {
		t.Errorf("exported %d records, want only the pending one", len(got))
	}
}
