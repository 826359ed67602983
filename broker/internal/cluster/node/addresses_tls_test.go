package node

import "testing"

func TestTLSListenerKeepsItsHostName(t *testing.T) {
	a := addresses{config: &Config{Listeners: []Listener{
		{"named", "localhost:0", true}, {"wildcard", ":0", true}, {"plain", "localhost:0", false},
	}}}
	for listener, want := range map[string]string{"named": "localhost:9", "wildcard": "127.0.0.1:9", "plain": "127.0.0.1:9"} {
		if got := a.named(listener, "127.0.0.1:9"); got != want {
			t.Errorf("%s: got %s, want %s", listener, got, want)
		}
	}
}
