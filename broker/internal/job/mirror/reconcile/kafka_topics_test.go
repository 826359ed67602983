package reconcile

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

func TestJudgeSetting(t *testing.T) {
	f := func(name, value string, want bool, note string) {
		t.Helper()
		copied, text := judgeSetting(wire.Setting{Key: kafkaconfig.Prefix + name, Value: value}, false)
		if copied != want || !strings.Contains(text, note) || (text == "") != (note == "") {
			t.Errorf("%s=%s: %v, %q", name, value, copied, text)
		}
	}
	f("retention.ms", "-1", true, "")
	f("max.message.bytes", "1048588", true, "")
	f("max.message.bytes", "50000000", true, "takes effect as 16711680")
	f("flush.messages", "1", true, "flush=sync")
	f("compression.type", "lz4", true, "")
	f("compression.lz4.level", "1", true, "no effect")
	f("min.insync.replicas", "2", false, "not copied")
	f("remote.storage.enable", "true", false, "no object store")
	f("confluent.tier.enable", "true", false, "no such setting")
}
