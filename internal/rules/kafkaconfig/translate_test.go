package kafkaconfig

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestTranslate(t *testing.T) {
	f := func(given, want string) {
		t.Helper()
		var settings []wire.Setting
		for kv := range strings.SplitSeq(given, ";") {
			name, value, _ := strings.Cut(kv, "=")
			settings = append(settings, wire.Setting{Key: Prefix + name, Value: value})
		}
		native, err := Translate(settings)
		if got := fmt.Sprint(native, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", given, got, want)
		}
	}
	f("retention.ms=0", "[{retention.age 1s}]")
	f("retention.ms="+maxLong, "[{retention.age none}]")
	f("retention.bytes=-7", "[{retention.bytes none}]")
	f("segment.ms="+maxLong, "[{segment.age 3650d}]")
	f("max.message.bytes=2147483647", "[{max.batch.bytes 16320KiB}]")
	f("flush.messages=1000", "[{flush sync}]")
	f("flush.messages="+maxLong+";flush.ms="+maxLong, "[{flush.interval 1s}]")
	f("cleanup.policy=delete, compact,delete", "[{cleanup.policy compact,delete}]")
	f("cleanup.policy=;retention.ms=5", "[{cleanup.policy delete} {retention.age none} {retention.bytes none}]")
	f("compression.type=lz4", "[{compression.type lz4}]")
	f("compression.lz4.level=1;preallocate=TRUE;leader.replication.throttled.replicas=0:1, 1:2", "[] <nil>")

	f("retention.ms=-2", "retention.ms takes -1 to")
	f("compression.type=brotli", "compression.type takes")
	f("min.cleanable.dirty.ratio=NaN", "takes 0 to 1")
	f("leader.replication.throttled.replicas=*,0:1", "PARTITION:BROKER")
	f("retention.ms="+strings.Repeat("0", 65), "too long")
}

func TestEditList(t *testing.T) {
	if got := EditList("a, b", "c,a,c", true) + " " + EditList("a, b", "c,a", false); got != "a,b,c b" {
		t.Fatal(got)
	}
}
