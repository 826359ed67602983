package differential

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// state describes what the next step will meet, for the report and for allowed.go:
//
//	topic:STATE    the step's topic, or with a: and b: those that it may write markers to
//	txn:STATE      the transaction of the step's producer
//	first-batch    that producer has not written to the step's partition in its epoch
//	open-txn       any producer has a transaction open
//	grown          the step fetches offsets, and partitions have been added to a topic
//	new-topics     the step's member joins with other topics than before
//	group:STATE    the group's type, state and size
//	acls:LABELS    the clients are restricted, to ACLs such as allow-all-topic,deny-read-group
func (s *side) state(next step) string {
	has := func(param string) bool { return next.action.values(param) != nil }
	var words []string
	if mistake := next.args["mistake"]; mistake == "bad-name" || mistake == "unknown-topic" {
		words = append(words, "topic:other")
	} else if has("topic") {
		words = append(words, "topic:"+s.topicNamed(next.arg("topic")).state())
	} else if has("producer") {
		words = append(words, "a:"+s.topicNamed("a").state(), "b:"+s.topicNamed("b").state())
	}
	if has("producer") && s.producers[next.arg("producer")] != nil {
		p := s.producers[next.arg("producer")]
		words = append(words, "txn:"+cmp.Or(p.txnState, "none"))
		if has("records") && p.next[partitionID{s.topicNamed(next.arg("topic")).id, next.number("partition")}] == 0 {
			words = append(words, "first-batch")
		}
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(s.producers)), func(p *producer) bool { return p.txnState == "Ongoing" }) {
		words = append(words, "open-txn")
	}
	if has("stable") && (s.topicNamed("a").grown || s.topicNamed("b").grown) {
		words = append(words, "grown")
	}
	if has("restart") && s.members[next.arg("member")] != nil && s.members[next.arg("member")].classic.topics != next.arg("topics") {
		words = append(words, "new-topics")
	}
	if has("member") || s.group != "" {
		words = append(words, "group:"+cmp.Or(s.group, "missing/0"))
	}
	if s.loggedIn {
		var labels []string
		for _, g := range s.grants {
			labels = append(labels, g.label)
		}
		words = append(words, "acls:"+strings.Join(labels, ","))
	}
	return strings.Join(words, " ")
}
