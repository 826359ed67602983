package client

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

// The messages are those of the broker of feature level 3.
func TestUnknownAction(t *testing.T) {
	f := func(code wire.Code, message string, want bool) {
		t.Helper()
		if got := unknownAction(&wire.Error{Code: code, Message: message}); got != want {
			t.Errorf("unknownAction(%v: %s) = %t, want %t", code, message, got, want)
		}
	}

	f(wire.CodeUnsupported, `unknown action "dlq.discard"`, true)
	f(wire.CodeDenied, "user ann lacks the describe permission on the cluster", true)
	f(wire.CodeDenied, `user ann lacks the delete permission on topic "_dlq.pay"`, false)
}
