//go:build linux

package loadgen

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

func TestParseTaken(t *testing.T) {
	f := func(stat, vmstat string, want Taken) {
		t.Helper()
		if got := parseTaken(stat, vmstat, 4096); got != want {
			t.Fatalf("%+v, want %+v", got, want)
		}
	}
	f("cpu  1 2 3 4 5 6 7 850 9 10\ncpu0 1 2 3 4 5 6 7 8 9 10\n", "pgsteal_anon 7\npgsteal_file 3\npgsteal_file_x 9\n", Taken{8.5, 3 * 4096})
	f("cpu  1 2 3 4 5 6 7\n", "pgsteal_file many\n", Taken{})
	f("", "", Taken{})
}

// TestTakenIsTold follows what the machine took into a second's line, the result and its page.
// Small amounts are left out.
func TestTakenIsTold(t *testing.T) {
	f := func(took Taken, want string) {
		t.Helper()
		from := mark{at: time.Unix(1, 0), taken: Taken{8, 5e9}}
		to := mark{at: time.Unix(11, 0), taken: Taken{8 + took.Stolen, 5e9 + took.Reclaimed}}
		second := interval(from.at, from, to, 1, 1, new(mem.Hist))
		o := &Result{Bytes: 10e6}
		o.account(from, to)
		for _, got := range []string{second.String(), o.text(), strings.Join(o.page().Notices, " ")} {
			told := strings.Contains(got, "stolen") || strings.Contains(got, "reclaimed")
			if !strings.Contains(got, want) || told != (want != "") {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	f(Taken{0.125, 99e6}, "")
	f(Taken{0.25, 0}, "0.25 CPU s stolen by the host")
	f(Taken{2, 1500e6}, "2.00 CPU s stolen by the host, 1,500 MB of cache reclaimed")
}
