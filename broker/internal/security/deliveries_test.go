package security

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

func topicRule(user, topic string, deny bool) wire.ACL {
	return wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: topic, Op: wire.OpAll, Deny: deny}
}

// Older versions store no writer.
func TestDeliveryOfAnUnknownWriter(t *testing.T) {
	r := newRig(t)
	r.Create("pay")
	r.Create("later", "delay.target=pay", "owner=user:team")
	r.Must(r.alterACLs(nil, []wire.ACL{topicRule("team", "*", false)}, nil))
	allow := func(user string) wire.ACL { return topicRule(user, "pay", false) }
	deny := func(user string) wire.ACL { return topicRule(user, "pay", true) }
	for _, c := range []struct {
		name  string
		rules []wire.ACL
		want  wire.Code
	}{
		{"a stranger is denied", []wire.ACL{allow("ann"), deny("intern")}, wire.CodeOK},
		{"one of two writers is denied", []wire.ACL{allow("ann"), allow("bob"), deny("ann")}, wire.CodeOK},
		{"the only writer is denied", []wire.ACL{allow("ann"), deny("ann")}, wire.CodeDenied},
		{"a delay topic's owner is denied", []wire.ACL{allow("ann"), deny("team")}, wire.CodeDenied},
		{"everyone is denied", []wire.ACL{deny("*")}, wire.CodeDenied},
	} {
		r.Must(r.alterACLs(nil, c.rules, nil))
		if got := r.s.CheckDelivery("", "", "pay", false); wire.CodeOf(got) != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
		r.Must(r.alterACLs(nil, nil, c.rules))
	}
}

func TestDecisionsOnCopiesAllocateNothing(t *testing.T) {
	r, ann := newRig(t), &admission.Caller{Principal: "ann"}
	topics := []string{"ordinary", "_dlq.g", "_dlq.unknown", wire.RetryTopic("g", "pay")}
	for _, name := range topics {
		r.Create(name)
	}
	r.Must(r.alterACLs(nil, []wire.ACL{topicRule("ann", "*", false), topicRule("ann", "pay", true)}, nil))
	for _, name := range topics {
		got := testing.AllocsPerRun(100, func() { r.s.Allows(ann, wire.OpRead, wire.ResourceTopic, name) })
		if got != 0 {
			t.Errorf("%s: got %v allocations, want 0", name, got)
		}
	}
}
