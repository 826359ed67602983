package ops

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

// A Visibility is what decides which topics Withhold lets a caller see.
type Visibility struct {
	definitions wire.Offset
	rules       security.Revision
	caller      *admission.Caller
	roles       []string
}

// VisibilityFor must precede the Withhold that it describes.
func (s *Services) VisibilityFor(who *admission.Caller, image *coord.Image) Visibility {
	return Visibility{image.DefinitionsVersion(), s.Security.Revision(), who, who.Roles()}
}

// Equal reports whether both are certain to show the same topics.
func (v Visibility) Equal(other Visibility) bool {
	return v.definitions == other.definitions && v.rules == other.rules && v.caller == other.caller && slices.Equal(v.roles, other.roles)
}

// Withhold applies the rule of a listing request to a response that the broker has
// obtained with its own rights.
func Withhold(who *admission.Caller, image *coord.Image, req, resp wire.Message) error {
	op, err := ForRequest(req)
	if err != nil || !who.Restricted() {
		return err
	}
	c := op.apply(op.check, who, image, req)
	if c.filter != nil {
		c.filter(resp)
	}
	return c.authorize()
}

// hideTopics removes from a group's description what concerns the hidden topics.
func (c *check) hideTopics(d *wire.GroupDescription) {
	found := false
	hidden := func(name string) bool {
		hides := c.hides(topic, name)
		found = found || hides
		return hides
	}
	d.Partitions = without(d.Partitions, func(p wire.GroupPartition) bool { return hidden(p.Topic) })
	d.Members = slices.Clone(d.Members)
	for i, m := range d.Members {
		d.Members[i].Topics = without(m.Topics, hidden)
		d.Members[i].Partitions = without(m.Partitions, func(t wire.GroupTopic) bool { return hidden(t.Name) })
	}
	if found { // these cannot be divided by topic
		d.History = nil
		for i := range d.Members {
			d.Members[i].Metadata, d.Members[i].Assignment = nil, nil
		}
	}
	d.Rebalances = slices.Clone(d.Rebalances)
	for i, r := range d.Rebalances {
		if name, redacted, ok := wiretext.TopicOfCause(r.Cause); ok && hidden(name) {
			d.Rebalances[i].Cause = redacted
		}
	}
}

// moveTxnCursor ends a page at an id that the caller may describe, since the cursor shows
// that id. It returns false if there is none, and the next page has to stand in.
func moveTxnCursor(who *admission.Caller, page *wire.ListTxnsResponse) bool {
	if page.Next == "" {
		return true
	}
	for _, t := range slices.Backward(page.Txns) {
		if who.May(wire.OpDescribe, txnID, t.Producer.TxnID) {
			page.Next = t.Producer.TxnID
			return true
		}
	}
	return false
}
