package wiretext

import (
	"errors"
	"testing"
)

// The samples in this file are what released brokers send. Never change one.

func TestFrozenErrors(t *testing.T) {
	f := func(text string, want bool) {
		t.Helper()
		if got := IsTLSOnly(errors.New(text)); got != want {
			t.Errorf("IsTLSOnly(%q) = %t", text, got)
		}
	}

	f("UNSUPPORTED: this address speaks TLS only", true)
	f("DENIED: user ann lacks the describe permission on the cluster", false)
}

func TestFrozenCause(t *testing.T) {
	const cause = "the partitions of topic pay changed"
	if got := PartitionsChanged("pay"); got != cause {
		t.Errorf("written as %q, want %q", got, cause)
	}
	if topic, redacted, ok := TopicOfCause(cause); !ok || topic != "pay" || redacted != "the partitions of a topic changed" {
		t.Errorf("TopicOfCause(%q) = %q, %q, %t", cause, topic, redacted, ok)
	}
	if topic, _, ok := TopicOfCause(""); ok {
		t.Errorf("an empty cause names the topic %q", topic)
	}
}
