package security

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var errNoConsumer = wire.Errorf(wire.CodeConflict, "the first dead letters wait for a worker, whose quota their topics will count for")

// chargeConsumer returns the next command that gives a queue's topics to its consumer, or nil. It takes them
// from the owner of the source, from a superuser or from no owner: brokers once
// copied the source's owner, whoever that was. Any other owner is another consumer or an operator's choice.
func chargeConsumer(image *coord.Image, consumer *admission.Caller, group, source string) coord.Command {
	from := image.Topic(source)
	if from == nil || consumer == nil || consumer.Principal == "" || consumer.Superuser {
		return nil
	}
	for _, name := range []string{wire.RetryTopic(group, source), wire.DeadLetterTopic(group)} {
		t := image.Topic(name)
		// A delay topic delivers with the rights of its owner.
		if t == nil || t.Config.Owner == consumer.Principal || t.Config.DelayTarget != "" ||
			t.Config.Mirror == coord.MirrorTarget || t.Config.Mirror == coord.MirrorRestoring {
			continue
		}
		unclaimed := t.Config.Owner == "" || auth.Lookup(image, t.Config.Owner).Superuser
		if unclaimed || t.Config.Owner == from.Config.Owner {
			return coord.AlterTopic{ID: t.ID, Set: []wire.Setting{Owner(consumer.Principal)}}
		}
	}
	return nil
}

// limitsOwners reports whether any quota depends on who owns a topic.
func limitsOwners(image *coord.Image) bool {
	for item := range image.Items(admission.QuotaTable, "") {
		if q := admission.DecodeQuota(item); q.Scope != wire.QuotaTopic && (q.Partitions > 0 || q.StoredBytes > 0) {
			return true
		}
	}
	return false
}
