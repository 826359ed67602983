package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A percentile depends on the length of a run, so that is the same however quick a system is.
const (
	restartSeconds   = 120
	expansionSeconds = 30
)

// backlogRecords, about 400 MB, precede an expansion.
const backlogRecords = 1_000_000

// ordersThroughChange measures l during a rolling restart or an expansion. Its clients keep their default back-offs.
func (r *report) ordersThroughChange(ctx context.Context, s setup, l orderLoad) error {
	change, seconds := s.restartInTurn, restartSeconds
	if l.scene == expansion {
		change, seconds = s.expand, expansionSeconds
		if err := s.growTo(ctx, s.replicas+1); err != nil {
			return err
		}
	}
	var spec kmsg.CreateTopicsRequestTopic
	for n := range l.partitions {
		spec.ReplicaAssignment = append(spec.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: n, Replicas: placeOnThree(n)})
	}
	defer s.awaitIdle()
	return s.withTopic(ctx, spec, func(topic string) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
		defer cancel()
		clients := orderClients{load: l, events: orderEvents(20_000)}
		defer clients.close()
		dial := func(options ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(options, kgo.SeedBrokers(s.seeds...))...)
		}
		if err := clients.connect(ctx, dial, topic, topic); err != nil {
			return err
		}
		if err := clients.fill(ctx, s.warmUp); err != nil {
			return err
		}
		var took time.Duration
		changed := make(chan error, 1)
		time.AfterFunc(2*time.Second, func() { // the first second is not measured
			began := time.Now()
			err := change(ctx, topic)
			took = time.Since(began)
			changed <- err
		})
		got, err := clients.send(ctx, seconds*l.rate)
		if len(changed) == 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("%s's %s outlasted a run.", s.name, l.name))
		}
		if err = errors.Join(err, <-changed); err != nil {
			return err
		}
		r.Add(l.name+", duration, s", s.String(), took.Seconds())
		r.Add(l.name+", ack P99, ms", s.String(), got.p99.Seconds()*1e3)
		r.Add(l.name+", ack P99.9, ms", s.String(), got.p999.Seconds()*1e3)
		r.Add(l.name+", longest ack, ms", s.String(), got.longest.Seconds()*1e3)
		log.Printf("%v: %s in %v: P99.9 %v", s, l.name, took, got.p999)
		return nil
	})
}

// fill warms up for some seconds, and then writes the backlog of an expansion.
func (c *orderClients) fill(ctx context.Context, warmUpSeconds int) error {
	defer syscall.Sync()
	_, err := c.send(ctx, warmUpSeconds*c.load.rate)
	if err != nil || c.load.scene != expansion {
		return err
	}
	defer func(rate int) { c.load.rate = rate }(c.load.rate)
	c.load.rate = backlogRecords / 10
	_, err = c.send(ctx, backlogRecords)
	return err
}

// placeOnThree returns a partition's replicas, the leader first.
func placeOnThree(partition int32) []int32 {
	return []int32{partition%3 + 1, (partition+1)%3 + 1, (partition+2)%3 + 1}
}

// placeOnFour gives the fourth broker its share of the replicas and leaders.
func placeOnFour(partition int32) []int32 {
	replicas := placeOnThree(partition)
	if i := partition % 4; i < 3 {
		replicas[i] = 4
	}
	return replicas
}

// restartInTurn stops and starts each of the topic's brokers, once the last one is in sync and leads again.
func (c *cluster) restartInTurn(ctx context.Context, topic string) error {
	for i, old := range c.brokers[:c.replicas] {
		if err := old.Process.Signal(syscall.SIGTERM); err != nil {
			return err
		}
		old.Wait() // a JVM reports the signal
		next, err := start(old.Args)
		if err != nil {
			return err
		}
		c.brokers[i] = next
		if err := c.awaitLeaders(ctx, i, topic, placeOnThree); err != nil {
			return err
		}
	}
	return nil
}

// expand makes the same moves in both systems, without a throttle.
func (c *cluster) expand(ctx context.Context, topic string) error {
	described, err := c.awaitInSync(ctx, c.admin, topic)
	if err != nil {
		return err
	}
	moves := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for _, p := range described.Partitions {
		moves.Partitions = append(moves.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition, Replicas: placeOnFour(p.Partition)})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, moves)
	resp, err := req.RequestWith(ctx, c.admin)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	return c.awaitLeaders(ctx, 0, topic, placeOnFour)
}

// awaitLeaders waits until broker i shows the topic in place. It asks for the elections that Kafka would hold minutes later.
func (c *cluster) awaitLeaders(ctx context.Context, i int, topic string, place func(int32) []int32) error {
	for ; ; time.Sleep(200 * time.Millisecond) {
		described, err := c.awaitInSync(ctx, c.admin.SeedBrokers()[i], topic)
		if err != nil {
			return err
		}
		due := kmsg.ElectLeadersRequestTopic{Topic: topic}
		for _, p := range described.Partitions {
			if want := place(p.Partition); p.Leader != want[0] || !slices.Equal(p.Replicas, want) {
				due.Partitions = append(due.Partitions, p.Partition)
			}
		}
		if len(due.Partitions) == 0 {
			return nil
		}
		req := kmsg.NewPtrElectLeadersRequest()
		req.Topics = append(req.Topics, due)
		req.RequestWith(ctx, c.admin) // the next round shows the outcome
	}
}

// awaitInSync returns a topic's metadata once no replica is missing or being moved.
func (c *cluster) awaitInSync(ctx context.Context, broker kmsg.Requestor, topic string) (kmsg.MetadataResponseTopic, error) {
	unsettled := func(p kmsg.MetadataResponseTopicPartition) bool {
		return len(p.ISR) != c.replicas || len(p.Replicas) != c.replicas
	}
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, broker)
		if err == nil && len(resp.Topics[0].Partitions) > 0 && !slices.ContainsFunc(resp.Topics[0].Partitions, unsettled) {
			return resp.Topics[0], nil
		}
	}
	return kmsg.MetadataResponseTopic{}, ctx.Err()
}
