package security

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Older versions restore topics without recording their origin.
func TestOriginsOfOldRestores(t *testing.T) {
	const renamed = 1 << 61 // the first id that a restore of single topics gives
	r, ann := newRig(t), &admission.Caller{Principal: "ann"}
	topics := []struct {
		name    string
		id      wire.TopicID
		created int64
		want    bool
	}{
		{"pay", 5000, 1, false},
		{"open", 5001, 2, true},
		{"in-a-whole-restore", renamed, 3, true},
		{"copy-in-a-whole-restore", renamed + 1, 1, false},
		{"end-of-the-whole-restore", 2 * renamed, 4, true},
		{"copy-of-anything", renamed + 2, 5, false},
		{"copy-of-pay", 0x263ff99bf9e98b48, 1, false},
		{"copy-of-open", 0x2cb0bd0911493c22, 2, true},
	}
	history := []byte(`{"History":[{"job":"j","action":"restore","started_ms":7}]}`)
	r.Must(r.Submit(coord.Put{Ops: []coord.Op{{Table: "backup", Key: "state", Value: history}}}))
	for _, c := range topics {
		r.Must(r.Submit(coord.ImportTopic{
			Step: coord.ImportBegin, ID: c.id, Name: c.name, Created: c.created, Partitions: 1, Replication: 1,
		}))
		epoch := r.s.Image().TopicByID(c.id).States[0].LeaderEpoch
		r.Must(r.Submit(coord.ImportTopic{Step: coord.ImportFinish, ID: c.id, EpochSum: int64(epoch)}))
	}
	rules := []wire.ACL{
		topicRule("ann", "*", false), topicRule("ann", "pay", true), topicRule("ann", "copy-of-pay", false),
	}
	r.Must(r.alterACLs(nil, rules, nil))
	for _, c := range topics {
		if got := r.s.Allows(ann, wire.OpRead, wire.ResourceTopic, c.name); got != c.want {
			t.Errorf("reading %s is allowed: got %t, want %t", c.name, got, c.want)
		}
	}
}
