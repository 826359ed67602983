package node

import (
	"testing"

	"github.com/teralog/teralog/coord"
)

func TestWildcardTakesTheFirstRealHost(t *testing.T) {
	a := &addresses{config: &Config{HostHints: []string{"", "0.0.0.0:1", "log1:1", "log2:1"}}}
	for addr, want := range map[string]string{":2": "log1:2", "[::]:3": "log1:3", "other:4": "other:4"} {
		if got := a.advertise(coord.ListenerClient, addr); got != want {
			t.Errorf("%s is advertised as %s, want %s", addr, got, want)
		}
	}
}
