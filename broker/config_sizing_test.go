package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/wire"
)

func TestDefaultsFitTheHost(t *testing.T) {
	f := func(r host.Resources, file, want string) {
		t.Helper()
		c := DefaultConfig()
		if err := c.Read("file", strings.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		c.sizeFor(r)
		got := fmt.Sprintf("%s %s %s %d", wire.FormatSize(c.Memory), wire.FormatSize(c.TierCache), wire.FormatSize(c.Journal), c.ReadWorkers)
		if err := c.Check(); got != want || err != nil {
			t.Errorf("memory, tier-cache, journal and read-workers are %s, want %s; %v", got, want, err)
		}
	}
	large, small := host.Resources{Memory: 512 << 30, Cores: 64, SolidState: true}, host.Resources{Memory: 1 << 30, Cores: 2}
	f(host.Resources{Cores: 8}, "", "512MiB 128MiB 64MiB 2") // nothing is known
	f(small, "", "128MiB 64MiB 64MiB 2")
	f(small, "connection-memory = 256MiB", "256MiB 64MiB 64MiB 2")
	f(host.Resources{Memory: 4 << 30, Cores: 4, SolidState: true}, "", "512MiB 128MiB 64MiB 4")
	f(host.Resources{Memory: 64 << 30, Cores: 16}, "", "2GiB 2GiB 256MiB 2")
	f(large, "", "4GiB 8GiB 256MiB 32")
	f(large, "data-dir = a,b,c,d,e,f,g,h", "4GiB 8GiB 128MiB 8")
	f(large, "memory = 512MiB\ntier-cache = 128MiB\njournal = 0\nread-workers = 2", "512MiB 128MiB 0 2")
}
