package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A groupRig is a cluster with a topic "t" for a group "g".
type groupRig struct {
	*testcluster.Cluster
	t        *testing.T
	ctx      context.Context
	c        *client.Client
	producer *client.Producer
	produced int
}

func withGroupRig(t *testing.T, nodes int, partitions int32, test func(*groupRig)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r := &groupRig{Cluster: testcluster.Start(t, nodes), t: t, ctx: ctx}
		r.c, _ = r.newClient()
		r.createTopic("t", partitions)
		var err error
		r.producer, err = r.c.NewProducer(client.ProducerOptions{})
		r.ok(err)
		test(r)
	})
}

func (r *groupRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *groupRig) fails(err, want error) {
	r.t.Helper()
	if !errors.Is(err, want) {
		r.t.Fatalf("error %v, want %v", err, want)
	}
}

func (r *groupRig) equal(what string, got, want any) {
	r.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

// A severableDialer makes its client look crashed to the cluster.
type severableDialer struct {
	wire.Dialer
	severed context.Context
}

func (d severableDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.severed.Err() != nil {
		return nil, net.ErrClosed
	}
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err == nil {
		context.AfterFunc(d.severed, func() { conn.Close() })
	}
	return conn, err
}

func (r *groupRig) newClient() (c *client.Client, sever func()) {
	severed, sever := context.WithCancel(context.Background())
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: severableDialer{r.Net, severed}})
	r.ok(err)
	r.t.Cleanup(func() { c.Close() })
	return c, sever
}

func (r *groupRig) createTopic(name string, partitions int32) {
	_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: name, Partitions: partitions})
	r.ok(err)
}

// produce writes the next n numbers to "t", each with its remainder by keys as the key.
func (r *groupRig) produce(n, keys int) {
	for range n {
		record := client.Record{Topic: "t", Key: fmt.Append(nil, r.produced%keys), Value: fmt.Append(nil, r.produced)}
		r.ok(r.producer.ProduceAsync(r.ctx, record, nil))
		r.produced++
	}
	r.ok(r.producer.Flush(r.ctx))
}

func numberIn(value []byte) int {
	n, _ := strconv.Atoi(string(value))
	return n
}

func groupOptions() client.GroupOptions {
	return client.GroupOptions{Group: "g", Topics: []string{"t"}, SessionTimeout: 3 * time.Second}
}

func untilEnd() client.GroupOptions {
	o := groupOptions()
	o.Range.To = client.End()
	return o
}

func (r *groupRig) member(c *client.Client, o client.GroupOptions) *client.GroupConsumer {
	g, err := c.NewGroupConsumer(o)
	r.ok(err)
	return g
}

// poll returns the numbers that one Poll brings within a second.
func (r *groupRig) poll(g *client.GroupConsumer) (numbers []int, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	records, err := g.Poll(ctx)
	for _, m := range records {
		numbers = append(numbers, numberIn(m.Value))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = r.ctx.Err()
	}
	return numbers, err
}

func (r *groupRig) wantPoll(g *client.GroupConsumer, want ...int) {
	r.t.Helper()
	got, err := r.poll(g)
	r.ok(err)
	r.equal("polled", got, want)
}

// consume polls into seen until there is an error.
func (r *groupRig) consume(g *client.GroupConsumer, seen *numberLog) error {
	for {
		numbers, err := r.poll(g)
		if seen.add(numbers...); err != nil {
			return err
		}
	}
}

func (r *groupRig) describe() *wire.GroupDescription {
	r.t.Helper()
	d, err := r.c.DescribeGroup(r.ctx, "g")
	r.ok(err)
	return d
}

func (r *groupRig) lag() int64 {
	r.t.Helper()
	lag, complete := r.describe().Lag()
	if !complete {
		return -1
	}
	return lag.Records
}

// A numberLog collects numbers from several goroutines.
type numberLog struct {
	mu      sync.Mutex
	numbers []int
}

func (l *numberLog) add(numbers ...int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numbers = append(l.numbers, numbers...)
}

func (l *numberLog) all() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.numbers
}

// firsts returns the numbers without repetitions.
func (l *numberLog) firsts() (firsts []int) {
	seen := map[int]bool{}
	for _, n := range l.all() {
		if !seen[n] {
			seen[n], firsts = true, append(firsts, n)
		}
	}
	return firsts
}
