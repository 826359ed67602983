package kafkaclients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (s *session) configureGroup(group string, settings ...string) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: 32, ResourceName: group}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	s.equal("the group's settings", call[*kmsg.IncrementalAlterConfigsResponse](s, req).Resources[0].ErrorCode, 0)
}

// useShareGroup appends a record to partition 0, after that of writeAndRead, and consumes it.
func (s *session) useShareGroup() {
	group, member, id := s.name+"-share", "m", s.idOf(s.name)
	s.succeeds(func() int16 {
		return call[*kmsg.AlterShareGroupOffsetsResponse](s, &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: s.name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}}).ErrorCode
	})
	producer := *s
	producer.version = max(s.version, 3)
	s.equal("Produce", producer.produce(oneRecord()), 0)
	joined := call[*kmsg.ShareGroupHeartbeatResponse](s, &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, SubscribedTopicNames: []string{s.name}})
	s.equal("assignment", joined.Assignment.TopicPartitions[0].Partitions, []int{0, 1})
	described := call[*kmsg.ShareGroupDescribeResponse](s, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{group}})
	s.equal("described", described.Groups[0].Members[0].Assignment.TopicPartitions[0].Topic, s.name)

	fetched := call[*kmsg.ShareFetchResponse](s, &kmsg.ShareFetchRequest{GroupID: &group, MemberID: &member, MaxWaitMillis: 60000, MaxBytes: 1 << 20, MaxRecords: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}})
	s.equal("acquired", fetched.Topics[0].Partitions[0].AcquiredRecords[0].FirstOffset, 1)
	accept := []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: 1, LastOffset: 1, AcknowledgeTypes: []int8{1}}}
	acked := call[*kmsg.ShareAcknowledgeResponse](s, &kmsg.ShareAcknowledgeRequest{GroupID: &group, MemberID: &member, ShareSessionEpoch: -1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: accept}}}}})
	s.equal("ShareAcknowledge", acked.Topics[0].Partitions[0].ErrorCode, 0)
	offsets := call[*kmsg.DescribeShareGroupOffsetsResponse](s, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}})
	s.equal("start offset", offsets.Groups[0].Topics[0].Partitions[0].StartOffset, 2)

	call[*kmsg.ShareGroupHeartbeatResponse](s, &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, MemberEpoch: -1})
	deleted := call[*kmsg.DeleteShareGroupOffsetsResponse](s, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: s.name}}})
	s.equal("DeleteShareGroupOffsets", deleted.Topics[0].ErrorCode, 0)
	s.equal("DeleteGroups", call[*kmsg.DeleteGroupsResponse](s, &kmsg.DeleteGroupsRequest{Groups: []string{group}}).Groups[0].ErrorCode, 0)
}

// awaitGroupCoordinators asks about enough groups to reach every shard.
func (c *cluster) awaitGroupCoordinators() {
	franz, req := c.franz(), new(kmsg.DescribeGroupsRequest)
	for i := range 1000 {
		req.Groups = append(req.Groups, fmt.Sprint("unused-", i))
	}
	loading := func(g kmsg.DescribeGroupsResponseGroup) bool { return kerr.IsRetriable(kerr.ErrorForCode(g.ErrorCode)) }
	c.eventually("the group coordinators", func() bool {
		resp, err := req.RequestWith(c.ctx, franz)
		return err == nil && !slices.ContainsFunc(resp.Groups, loading)
	})
}

func TestShareGroupsOfFranzGo(t *testing.T) {
	require(t)
	onClusters(t, func(c *cluster) {
		c.awaitGroupCoordinators() // franz-go does not retry AlterShareGroupOffsets after COORDINATOR_LOAD_IN_PROGRESS
		c.env = append(c.env, "KGO_SEEDS="+c.bootstrap, fmt.Sprint("KGO_TEST_RF=", len(c.brokers)), "KGO_TEST_RECORDS=2000", "KGO_TEST_MAX_TOPIC_PARTS=3")
		out := c.run("", "go", "test", "-v", "-vet=off", "-count=1", "github.com/twmb/franz-go/pkg/kgo", "-run", "^TestShareGroup")
		for _, name := range []string{"ETL", "AckOnClose", "OffsetsAdmin"} {
			c.contains(out, "--- PASS: TestShareGroup"+name)
		}
	})
}

const (
	orderKeys, orderSteps = 40, 12
	workerBackoff         = 500 * time.Millisecond
)

// An orderStep is one record: the nth of its key.
type orderStep struct {
	key string
	n   int
}

// treatment says what testdata/Worker.java does with the nth record of a key.
func treatment(key, n int) string {
	switch {
	case key == 0 && (n == 2 || n == 8):
		return "hang"
	case n == key%orderSteps:
		return []string{"accept", "release", "reject", "renew"}[key%4]
	}
	return "accept"
}

// A workerEvent is a line that testdata/Worker.java has written.
type workerEvent struct {
	what string
	orderStep
	place         string // topic/partition@offset
	delivery, pid int
	millis        int64
}

// A workshop runs workers in several processes.
type workshop struct {
	*cluster
	dir       string
	processes map[int]*launch.Process
	killed    int
}

func (w *workshop) startProcess() {
	args := w.java("Worker", w.bootstrap, w.dir)
	args[slices.Index(args, "-cp")+1] += ":" + w.dir
	p := w.background(exec.Command("java", args...))
	w.processes[p.PID] = p
}

func (w *workshop) events() (events []workerEvent) {
	text, _ := os.ReadFile(filepath.Join(w.dir, "events")) // the first worker creates it
	for line := range strings.Lines(string(text)) {
		var e workerEvent
		if strings.HasSuffix(line, "\n") {
			_, err := fmt.Sscan(line, &e.what, &e.key, &e.n, &e.place, &e.delivery, &e.pid, &e.millis)
			w.must(err)
			events = append(events, e)
		}
	}
	return events
}

// await replaces the processes that hang until so many records have had one of the events.
func (w *workshop) await(records int, what ...string) {
	w.Helper()
	w.eventually(fmt.Sprint(records, " records with ", what), func() bool {
		seen := map[orderStep]bool{}
		for _, e := range w.events() {
			if slices.Contains(what, e.what) {
				seen[e.orderStep] = true
			}
			if p := w.processes[e.pid]; p != nil && e.what == "hang" {
				p.Kill()
				delete(w.processes, e.pid)
				w.killed++
				w.startProcess()
			}
		}
		for pid, p := range w.processes {
			select {
			case <-p.Exited:
				w.Fatalf("worker process %d has failed", pid)
			default:
			}
		}
		return len(seen) >= records
	})
}

// checkEvents applies rules that hold even for a worker that is slower than its lock.
func (w *workshop) checkEvents() {
	finished, last := map[orderStep]bool{}, map[orderStep]int{}
	released, confirmed := map[orderStep]workerEvent{}, map[string]int{}
	events := w.events()
	for _, e := range events {
		if e.n > 0 && !finished[orderStep{e.key, e.n - 1}] {
			w.Errorf("%+v came before the previous record of its key was finished", e)
		}
		last[e.orderStep] = max(last[e.orderStep], e.delivery)
		switch e.what {
		case "ACCEPT", "REJECT":
			finished[e.orderStep] = true
		case "RELEASE":
			released[e.orderStep] = e
		}
	}
	for _, e := range events {
		confirmed[e.what]++
		switch e.what {
		case "confirmed-ACCEPT", "confirmed-REJECT":
			if last[e.orderStep] > e.delivery {
				w.Errorf("%+v was followed by delivery %d", e, last[e.orderStep])
			}
		case "confirmed-RELEASE":
			again := events[slices.IndexFunc(events, func(x workerEvent) bool { return x.orderStep == e.orderStep && x.delivery > 1 })]
			// The slack is for a new leader's clock.
			if waited := again.millis - released[e.orderStep].millis; waited < workerBackoff.Milliseconds()*9/10 {
				w.Errorf("%+v came %d ms after its release, want %v", again, waited, workerBackoff)
			}
		}
	}
	for _, what := range []string{"ACCEPT", "RELEASE", "REJECT", "RENEW"} {
		if confirmed["confirmed-"+what] == 0 {
			w.Errorf("no %s was confirmed", what)
		}
	}
}

// placesOfRejected returns, in order of text, where the records that were once rejected had an event.
func (w *workshop) placesOfRejected(what string) (places []string) {
	rejected := map[orderStep]bool{}
	for _, e := range w.events() {
		rejected[e.orderStep] = rejected[e.orderStep] || e.what == "REJECT"
		if rejected[e.orderStep] && e.what == what {
			places = append(places, e.place)
		}
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// deadLetters returns the original place of each, in order of text.
func (w *workshop) deadLetters(native *client.Client) (places []string, err error) {
	for l, err := range native.DeadLetters(w.ctx, "workers") {
		if err != nil {
			return nil, err
		}
		places = append(places, fmt.Sprintf("%s/%d@%d", l.Topic, l.Partition, l.Offset))
	}
	slices.Sort(places)
	return places, nil
}

// TestShareGroupKeepsKeyOrder has six Java workers on two partitions. It kills two of their
// processes while they hold records, and a partition's leader.
func TestShareGroupKeepsKeyOrder(t *testing.T) {
	require(t, "java", "javac", "mvn")
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprintf("nodes=%d", nodes), func(t *testing.T) {
			c := startDev(t, "--nodes", fmt.Sprint(nodes), "--restart-after", fmt.Sprint(time.Duration(nodes)*time.Second))
			w := &workshop{cluster: c, dir: t.TempDir(), processes: map[int]*launch.Process{}}
			w.checkRedrive(w.workThroughKills())
		})
	}
}

// workThroughKills returns the number of records that were to be rejected.
func (w *workshop) workThroughKills() (rejected int) {
	w.teralog("", "topic create orders -p 2")
	s := w.newSession()
	s.configureGroup("workers", "share.order=key", "share.auto.offset.reset=earliest", "share.record.lock.duration.ms=3000",
		"share.delivery.count.limit=100", fmt.Sprint("share.backoff.ms=", workerBackoff.Milliseconds()))
	var text strings.Builder
	for n := range orderSteps {
		for key := range orderKeys {
			fmt.Fprintf(&text, "k%d=%d:%s\n", key, n, treatment(key, n))
		}
	}
	w.teralog(text.String(), "produce orders -K =")
	w.run("", "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", w.jars(), "-d", w.dir, "testdata/Worker.java")
	for range 3 {
		w.startProcess()
	}

	w.await(orderKeys*orderSteps/4, "ACCEPT", "REJECT")
	s.version = 12
	leader := call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).Topics[0].Partitions[0].Leader
	w.must(syscall.Kill(w.brokers[leader-1].PID, syscall.SIGKILL))
	w.await(orderKeys*orderSteps, "ACCEPT", "REJECT")
	w.equal("killed processes", w.killed, 2)
	return strings.Count(text.String(), "reject")
}

func (w *workshop) checkRedrive(rejected int) {
	native, err := client.New(client.Options{Servers: strings.Split(w.native, ",")})
	w.must(err)
	defer native.Close()
	w.eventually("the last acknowledgements", func() bool {
		d, err := native.DescribeGroup(w.ctx, "workers")
		if err != nil {
			return false
		}
		lag, complete := d.Lag()
		return complete && lag.Records == 0
	})
	w.checkEvents()
	var letters []string
	w.eventually("the dead letters", func() bool {
		letters, err = w.deadLetters(native)
		return err == nil && len(letters) >= rejected
	})
	w.equal("dead letters", letters, w.placesOfRejected("REJECT"))

	w.must(os.WriteFile(filepath.Join(w.dir, "repaired"), nil, 0o600))
	result, err := native.Redrive(w.ctx, "workers", client.RedriveOptions{})
	w.must(err)
	w.equal("redriven", result.Moved, rejected)
	w.await(orderKeys*orderSteps, "ACCEPT")
	w.equal("records after the redrive", w.placesOfRejected("ACCEPT"), letters)
	letters, err = w.deadLetters(native)
	w.must(err)
	w.equal("dead letters after the redrive", letters, []string{})
}
