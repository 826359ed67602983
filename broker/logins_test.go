package broker

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/access"
)

func TestSecurityRulesAreComplete(t *testing.T) {
	for _, s := range newRig(t).b.services {
		for api := range s.calls {
			if !access.HasRule(api) {
				t.Errorf("%v has no access rule", api)
			}
		}
		for _, route := range s.routes {
			if !access.HasRouteRule(route.Path) {
				t.Errorf("%s has no access rule", route.Path)
			}
		}
	}
}

func TestOpenPeerPortWarning(t *testing.T) {
	for c, want := range map[*Config]int{
		{PeerListen: "127.0.0.1:1"}:                    0,
		{PeerListen: "0.0.0.0:1"}:                      1,
		{PeerListen: "0.0.0.0:1", PeerCA: "ca"}:        0,
		{PeerListen: "127.0.0.1:1", TLSClientCA: "ca"}: 1,
	} {
		if got := c.warnings(); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", c.PeerListen, got, want)
		}
	}
}

func TestWildcardIsNotAdvertised(t *testing.T) {
	b := &Broker{config: Config{PeerAdvertise: "log1:1", Listen: ":2", TLSListen: "0.0.0.0:3", KafkaListen: "[::]:4", HTTP: ":5", ReplicaListen: ":6"}}
	b.advertiseConfigured()
	for listener, addr := range b.advertised.Range {
		if !strings.HasPrefix(addr.(string), "log1:") {
			t.Errorf("%v is advertised as %v", listener, addr)
		}
	}
}
