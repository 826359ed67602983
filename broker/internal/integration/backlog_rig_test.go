package integration

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

const (
	limit       = 256 << 10
	recordBytes = 1000
)

// A backlogRig is a cluster in fake time, with a topic "hot" that names the group "payments".
type backlogRig struct {
	*testing.T
	*testcluster.Cluster
	c   *client.Client
	p   *client.Producer
	ctx context.Context
}

func newBacklogRig(t *testing.T, brokers int, adapt ...testcluster.Option) *backlogRig {
	r := &backlogRig{T: t, Cluster: testcluster.Start(t, brokers, adapt...)}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	t.Cleanup(cancel)
	r.ctx = ctx
	r.c = must(client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net}))
	t.Cleanup(func() { r.c.Close() })
	r.p = r.producer(client.ProducerOptions{DeliveryTimeout: 5 * time.Second})
	return r
}

func (r *backlogRig) ok(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *backlogRig) producer(o client.ProducerOptions) *client.Producer {
	o.BatchBytes = 4000
	p := must(r.c.NewProducer(o))
	r.Cleanup(func() { p.Close() })
	return p
}

func settings(text string) (all []wire.Setting) {
	for s := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(s, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

func (r *backlogRig) create(partitions int32, more string) {
	all := settings("backlog.groups=payments segment.bytes=8KiB max.batch.bytes=8KiB " + more)
	must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "hot", Partitions: partitions, Settings: all}))
}

func (r *backlogRig) alter(text string) {
	r.Helper()
	r.ok(r.c.AlterTopic(r.ctx, "hot", client.TopicChange{Set: settings(text)}))
}

func hotRecord(partition int32, n int) client.Record {
	return client.Record{Topic: "hot", Partition: partition, Pinned: true, Value: fmt.Appendf(nil, "%-*d", recordBytes, n)}
}

func (r *backlogRig) write(partition int32, records int) {
	r.Helper()
	for n := range records {
		_, err := r.p.Produce(r.ctx, hotRecord(partition, n))
		r.ok(err)
	}
}

// fill writes to so many partitions in turn until a record is refused for good.
func (r *backlogRig) fill(partitions int) (records int) {
	r.Helper()
	for ; records < 2*limit/recordBytes; records++ {
		if _, err := r.p.Produce(r.ctx, hotRecord(int32(records%partitions), records)); err != nil {
			if !errors.Is(err, wire.CodeBusy) || !strings.Contains(err.Error(), `group "payments"`) {
				r.Fatalf("got %v, want BUSY with the group's name", err)
			}
			return records
		}
	}
	r.Fatal("twice the limit was accepted")
	return 0
}

func (r *backlogRig) commit(group string, partition int32, offset wire.Offset) {
	r.Helper()
	o := client.GroupOffset{Offset: offset}
	o.Topic, o.Partition = "hot", partition
	r.ok(r.c.SetGroupOffsets(r.ctx, group, o))
}

func (r *backlogRig) offset(partition int32, at client.Position) wire.Offset {
	return must(r.c.Offset(r.ctx, "hot", partition, at)).Offset
}

// wantStart expects retention to stop within a segment below an offset.
func (r *backlogRig) wantStart(when string, partition int32, want wire.Offset) wire.Offset {
	r.Helper()
	time.Sleep(6 * time.Second)
	got := r.offset(partition, client.Start())
	if got > want || got <= want-8 {
		r.Fatalf("%s: the log starts at %d, want %d or up to a segment less", when, got, want)
	}
	return got
}

func (r *backlogRig) leader(partition int) int {
	return int(must(r.c.DescribeTopics(r.ctx, "hot"))[0].Partitions[partition].Leader)
}

// findings returns those of this package, one per line.
func (r *backlogRig) findings() (text string) {
	for _, f := range must(r.c.Health(r.ctx)).Findings {
		if strings.HasPrefix(f.Kind, "backlog_") {
			text += f.Kind + ": " + f.Cause + "\n"
		}
	}
	return text
}

func (r *backlogRig) wantFinding(pattern string) {
	r.Helper()
	if got := r.findings(); !regexp.MustCompile(pattern).MatchString(got) {
		r.Fatalf("health: got %q, want %q", got, pattern)
	}
}
