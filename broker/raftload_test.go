package broker

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/exitcode"
)

func TestRaftLoadFlags(t *testing.T) {
	f := func(args string, code int) {
		t.Helper()
		err := RaftLoad(t.Context(), strings.Fields(args), nil, io.Discard, io.Discard)
		var exit interface{ ExitCode() int }
		if got := errors.As(err, &exit); got != (code > 0) || got && exit.ExitCode() != code {
			t.Fatalf("%q: %v", args, err)
		}
	}

	f("--help", 0)
	f("--in-flight 0", exitcode.Usage)
	f("--in-flight 16 --seconds 0", exitcode.Usage)
	f("--size 0", exitcode.Usage)
	f("--kills -1", exitcode.Usage)
	f("-o xml", exitcode.Usage)
	f("--nonsense", exitcode.Usage)
}
