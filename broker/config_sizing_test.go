package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/text/units"
)

func TestDefaultsFitTheHost(t *testing.T) {
	f := func(r host.Resources, file, want string) {
		t.Helper()
		c := DefaultConfig()
		if err := c.Read("file", strings.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		c.sizeFor(r)
		got := fmt.Sprintf("%s %s %s %d", units.FormatSize(c.Memory), units.FormatSize(c.TierCache), units.FormatSize(c.Journal), c.ReadWorkers)
		if err := c.Check(); got != want || err != nil {
			t.Errorf("memory, tier-cache, journal and read-workers are %s, want %s; %v", got, want, err)
		}
	}
	large, small := host.Resources{Memory: 512 << 30, Cores: 64, SolidState: true}, host.Resources{Memory: 1 << 30, Cores: 2}
	f(host.Resources{Cores: 8}, "", "512MiB 128MiB 64MiB 2") // nothing is known
	f(small, "", "320MiB 64MiB 64MiB 2")
	f(small, "connection-memory = 384MiB", "384MiB 64MiB 64MiB 2")
	f(host.Resources{Memory: 4 << 30, Cores: 4, SolidState: true}, "", "512MiB 128MiB 64MiB 4")
	f(host.Resources{Memory: 64 << 30, Cores: 16}, "", "2GiB 2GiB 256MiB 2")
	f(large, "", "4GiB 8GiB 256MiB 32")
	f(large, "data-dir = a,b,c,d,e,f,g,h", "4GiB 8GiB 128MiB 8")
	f(large, "memory = 512MiB\ntier-cache = 128MiB\njournal = 0\nread-workers = 2", "512MiB 128MiB 0 2")
}

// A Kafka client cannot ask for the largest request, and repeats one that is too large without end.
func TestSizingLowersNoHiddenLimit(t *testing.T) {
	const kafkaRequest, results = 100 << 20, protocol.MaxElements << 10
	unsized := DefaultConfig()
	producers := func(c Config) int64 { return c.nodeConfig(new(Env), nil).Replicas.MaxProducers }
	for memory := int64(64 << 20); memory <= 1<<40; memory += memory / 2 {
		c := DefaultConfig()
		c.sizeFor(host.Resources{Memory: memory, Cores: 2})
		if c.Memory/2 < kafkaRequest || c.Memory/4*3 < kafkaRequest+results || producers(c) < producers(unsized) {
			t.Errorf("%d MiB give memory = %s and %d producers", memory>>20, units.FormatSize(c.Memory), producers(c))
		}
	}
}

func TestSmallMemoryWarnsOfKafkaRequests(t *testing.T) {
	for file, want := range map[string]int{
		"memory = 128MiB": 0,
		"memory = 128MiB\nkafka-listen = 127.0.0.1:0": 1,
		"memory = 200MiB\nkafka-listen = 127.0.0.1:0": 0,
	} {
		c := DefaultConfig()
		if err := c.Read("file", strings.NewReader(file)); err != nil || len(c.kafkaWarnings()) != want {
			t.Errorf("%q: got %v and the warnings %q, want %d", file, err, c.kafkaWarnings(), want)
		}
	}
}
