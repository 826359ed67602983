package coord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// config returns a topic's configuration, which a snapshot must reproduce.
func (s *scene) config(name string) TopicConfig {
	s.t.Helper()
	restored, err := readImage(state(s.Image))
	if err != nil || restored.AnyTopic(name).Config != s.AnyTopic(name).Config {
		s.t.Fatalf("a snapshot changes the configuration of %s: %v", name, err)
	}
	return s.AnyTopic(name).Config
}

func (s *scene) equal(got, want any) {
	s.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Fatalf("got %v, want %v", got, want)
	}
}

func TestKafkaSettingsReplaceTheirCounterparts(t *testing.T) {
	s := replicated(t, "retention.age=1h")
	s.do(AlterTopic{ID: p0.Topic, Set: set("kafka.retention.ms=0", "kafka.flush.messages=1")})
	s.equal([]any{s.config("t").RetentionAge, s.config("t").Flush}, []any{time.Second, FlushSync})
	s.do(AlterTopic{ID: p0.Topic, Set: set("flush=interval"), Unset: []string{"retention"}})
	s.equal(s.Topic("t").Overrides(), set("flush=interval"))
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("kafka.retention.ms=0", "retention=1h")}, "set twice")
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("kafka.none=0")}, "unknown setting")

	s.do(AlterTopic{ID: p0.Topic, Set: set("kafka.max.message.bytes=8388608", "kafka.segment.bytes=2097152")})
	s.equal(s.config("t").MaxBatchBytes, 2<<20)
	s.do(AlterTopic{ID: p0.Topic, Unset: []string{"kafka.segment.bytes"}})
	s.equal(s.config("t").MaxBatchBytes, 8<<20)
}

func TestMinISRFollowsReplicasAndDefaults(t *testing.T) {
	s := newScene(t, 3)
	after := func(cmd Command, want int) {
		t.Helper()
		s.do(cmd)
		s.pass(0)
		s.equal(s.config("t").MinISR, want)
	}
	after(create("t", 1, "kafka.min.insync.replicas=5"), 1)
	after(AlterTopic{ID: p0.Topic, Replication: 3}, 1)
	s.catchUp()
	after(Barrier{}, 3)
	after(AlterTopic{ID: p0.Topic, Unset: []string{keyKafkaMinISR}}, 2)
	after(AlterDefaults{Set: set("min.insync.replicas=1")}, 1)
	after(AlterDefaults{Set: set("kafka.min.insync.replicas=3")}, 3)
	after(AlterTopic{ID: p0.Topic, Set: set("min.insync.replicas=2")}, 2)
}

func TestDefaults(t *testing.T) {
	s := replicated(t)
	s.do(create("own", 1, "retention.age=2h", "tier=on"), CreateInternalTopic{ID: AuditTopic})
	before := s.Image
	s.do(AlterDefaults{Set: set("kafka.retention.ms=3600000", "retention.bytes=1GiB")})
	s.equal(len(slices.Collect(s.Changes(before))), 2)
	s.do(create("new", 1), MirrorTopic{Name: "copy", Partitions: 1}, RestoreTopic{Topic: create("restored", 1), Values: [][]byte{nil}})
	for name, want := range map[string]time.Duration{"t": time.Hour, "new": time.Hour, "own": 2 * time.Hour, "copy": 7 * day, "restored": 7 * day} {
		s.equal(s.config(name).RetentionAge, want)
	}
	s.equal(s.config("@audit").RetentionBytes, 0)
	s.do(MirrorTopic{ID: s.Topic("copy").ID, Promote: true}, MirrorTopic{ID: s.Topic("new").ID})
	s.equal([]any{s.config("copy").RetentionAge, s.config("new").RetentionAge}, []any{7 * day, time.Hour})

	s.refuses(AlterDefaults{Set: set("cleanup.policy=compact")}, "topic own")
	s.refuses(AlterDefaults{Set: set("tier=on")}, "no cluster default")
	s.do(AlterDefaults{Unset: []string{"retention"}})
	s.equal(s.config("t").RetentionAge, 7*day)
}

func TestKafkaSettingOverridesAMirror(t *testing.T) {
	s := newScene(t, 1)
	s.do(MirrorTopic{Name: "t", Partitions: 1}, AlterTopic{Request: wire.UUID{1}, ID: p0.Topic, Set: set("kafka.retention.ms=-1")})
	s.equal(s.FollowsSource(p0.Topic, "retention.age"), false)
	s.do(AlterTopic{Request: wire.UUID{2}, ID: p0.Topic, Unset: []string{"kafka.retention.ms"}})
	s.equal([]any{s.FollowsSource(p0.Topic, "retention.age"), s.config("t").RetentionAge}, "[true 0s]")
}

func TestPreviewIsNotTakenForTheMirror(t *testing.T) {
	s := newScene(t, 1)
	s.do(MirrorTopic{Name: "t", Partitions: 1}, AlterTopic{Request: wire.UUID{1}, ID: p0.Topic, Set: set("retention.age=1h")})
	for _, c := range []AlterTopic{{ID: p0.Topic, Set: set("retention.age=2h")}, {ID: p0.Topic, Unset: []string{"retention.age"}}} {
		_, err := s.Preview(c, mem.Now{})
		s.equal(err, nil)
	}
}

func TestManualPlacement(t *testing.T) {
	s := newScene(t, 3)
	on := func(replicas ...nodes) CreateTopic {
		return CreateTopic{Name: "t", Partitions: 2, Placement: &Placement{replicas}}
	}
	s.fence(3)
	s.refuses(on(nodes{1}), "given for 1 partitions")
	s.refuses(on(nodes{1}, nodes{1, 2}), "must have 1 replicas")
	s.refuses(on(nodes{1, 1}, nodes{1, 2}), "different nodes")
	s.refuses(on(nodes{1}, nodes{4}), "not a member")
	s.refuses(on(nodes{1}, nodes{3}), "none of the nodes")
	s.do(As{Command: on(nodes{3, 2}, nodes{2, 1})}, AddPartitions{ID: p0.Topic, Total: 3, Placement: &Placement{[]nodes{{1, 3}}}})
	for n, want := range []string{"[[3 2] 2]", "[[2 1] 2]", "[[1 3] 1]"} {
		p := s.Topic("t").States[n]
		s.equal([]any{p.Replicas, p.Leader}, want)
	}
}

// FuzzKafkaSettings expects that every valid value fits the native bounds.
func FuzzKafkaSettings(f *testing.F) {
	for _, value := range []string{"", "-9223372036854775808", "-2", "-1", "0", "1", "14", "1048588", "2147483647", "9223372036854775807", "true", "compact", "LogAppendTime"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, s := range kafkaconfig.All {
			if _, _, err := parseSettings([]wire.Setting{{Key: s.Key(), Value: value}}); (err == nil) != (s.Check(value) == nil) {
				t.Fatalf("%s=%q: %v", s.Name, value, err)
			}
		}
	})
}
