package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	orderEvents    = int64(orderCount * len(stages))
	serviceSession = 3 * time.Second
	scenarioTime   = 2 * time.Minute // bounds the waits of one scenario
)

// A service is a consumer group that follows every order through its stages.
type service struct {
	name      string
	instances sync.WaitGroup
	allowance atomic.Int64 // events after which its instances slow down, so that faults hit half-way
	events    atomic.Int64 // distinct ones

	mu         sync.Mutex
	reached    map[string]int
	outOfOrder int
}

// services runs three services of two instances each over the order events. One
// instance is killed, and then the coordinator of its group.
func (d *demo) services(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	var services []*service
	var kill func()
	defer func() {
		fail(nil)
		for _, s := range services {
			s.instances.Wait()
		}
	}()
	for _, name := range []string{"logistics", "invoice", "inventory"} {
		s := &service{name: name, reached: map[string]int{}}
		services = append(services, s)
		s.start(ctx, d.cluster.Servers(), fail)
		kill = s.start(ctx, d.cluster.Servers(), fail)
	}
	inventory := services[len(services)-1]
	if _, err := d.advance(ctx, services, orderEvents/3, 2); err != nil {
		return err
	}
	kill()
	before, err := d.advance(ctx, services, 2*orderEvents/3, 1)
	if err != nil {
		return err
	}
	d.add(step{Name: "services: an inventory instance killed"}, fmt.Sprintf("%d partitions on the other", ordersPartitions),
		fmt.Sprintf("%d partitions on the other", len(before.Members[0].Partitions[0].Partitions)))
	victim := int(before.Coordinator)
	if err := d.cluster.Kill(victim); err != nil {
		return err
	}
	after, err := d.advance(ctx, services, orderEvents, 1)
	if err != nil {
		return err
	}
	d.add(step{Name: fmt.Sprintf("services: %s's coordinator %d killed", inventory.name, victim)}, "0 new generations", fmt.Sprintf("%d new generations", after.Generation-before.Generation))
	for _, s := range services {
		if err := d.checkService(ctx, s); err != nil {
			return err
		}
	}
	if err := d.replayWindow(ctx); err != nil {
		return err
	}
	return d.rejoin(ctx, "services", ordersTopic, victim)
}

// advance lets every service reach a number of events, and describes the last one
// once it is stable with that many members.
func (d *demo) advance(ctx context.Context, services []*service, events int64, members int) (*wire.GroupDescription, error) {
	for _, s := range services {
		s.allowance.Store(events)
	}
	last := services[len(services)-1]
	return d.awaitGroup(ctx, last.name, func(g *wire.GroupDescription) bool {
		return last.events.Load() >= events && len(g.Members) == members && g.State == wire.GroupStable
	})
}

func (d *demo) checkService(ctx context.Context, s *service) error {
	s.allowance.Store(orderEvents + 1)
	_, err := d.awaitGroup(ctx, s.name, lagIs(0))
	s.mu.Lock()
	defer s.mu.Unlock()
	const text = "%d events, %d out of order"
	d.add(step{Name: "services: " + s.name + " at lag 0"}, fmt.Sprintf(text, orderEvents, 0), fmt.Sprintf(text, s.events.Load(), s.outOfOrder))
	return err
}

func lagIs(records int64) func(*wire.GroupDescription) bool {
	return func(g *wire.GroupDescription) bool {
		lag, complete := g.Lag()
		return complete && lag.Records == records
	}
}

func (d *demo) awaitGroup(ctx context.Context, name string, holds func(*wire.GroupDescription) bool) (*wire.GroupDescription, error) {
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if g, err := d.c.DescribeGroup(ctx, name); err == nil {
			lag, _ := g.Lag()
			if d.say("%s: %s, lag %d", name, g.State, lag.Records); holds(g) {
				return g, nil
			}
		}
	}
	return nil, fmt.Errorf("wait for group %s: %w", name, context.Cause(ctx))
}

// A mortalDialer ends its connections for good with its life. The cluster sees
// what it sees of a killed process: no last commit and no request to leave.
type mortalDialer struct{ life context.Context }

func (m mortalDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if m.life.Err() != nil {
		return nil, net.ErrClosed
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err == nil {
		context.AfterFunc(m.life, func() { conn.Close() })
	}
	return conn, err
}

// start runs an instance until ctx ends or it is killed.
func (s *service) start(ctx context.Context, servers []string, fail func(error)) (kill func()) {
	life, sever := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(ctx)
	s.instances.Go(func() {
		c, err := client.New(client.Options{Servers: servers, Name: s.name, Dialer: mortalDialer{life}})
		if err == nil {
			defer c.Close()
			err = s.consume(ctx, c)
		}
		if ctx.Err() == nil {
			fail(err)
		}
	})
	return func() {
		sever()
		time.AfterFunc(100*time.Millisecond, stop) // once its connections are closed
	}
}

func (s *service) consume(ctx context.Context, c *client.Client) error {
	g, err := c.NewGroupConsumer(client.GroupOptions{Group: s.name, Topics: []string{ordersTopic}, SessionTimeout: serviceSession,
		CommitInterval: 100 * time.Millisecond, Consumer: client.ConsumerOptions{MaxRecords: 20}})
	for err == nil {
		var records []client.Message
		records, err = g.Poll(ctx)
		for i := range records {
			s.apply(&records[i])
		}
		if s.events.Load() >= s.allowance.Load() {
			time.Sleep(50 * time.Millisecond)
		}
	}
	return err
}

// apply ignores repeated events, since delivery is at least once.
func (s *service) apply(m *client.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stage, reached := slices.Index(stages[:], eventType(m)), s.reached[string(m.Key)]; stage > reached {
		s.outOfOrder++
	} else if stage == reached {
		s.reached[string(m.Key)]++
		s.events.Add(1)
	}
}

// replayWindow audits the faulty window without touching any service's offsets.
func (d *demo) replayWindow(ctx context.Context) error {
	window := client.Range{From: client.AtTime(client.EventTime, faultBegin.UnixMilli()), To: client.AtTime(client.EventTime, faultEnd.UnixMilli())}
	g, err := d.c.NewGroupConsumer(client.GroupOptions{Temporary: true, Topics: []string{ordersTopic}, Range: window})
	found := 0
	for err == nil {
		var records []client.Message
		records, err = g.Poll(ctx)
		for i := range records {
			if eventType(&records[i]) == stages[faultyStage] {
				found++
			}
		}
	}
	if errors.Is(err, client.ErrEnd) {
		err = g.Close()
	}
	if err != nil {
		return err
	}
	fate := "group left over"
	if _, err = d.c.DescribeGroup(ctx, g.Group()); errors.Is(err, wire.CodeUnknownGroup) {
		fate, err = "group gone", nil
	}
	d.add(step{Name: "services: temporary group replays the window"}, fmt.Sprintf("%d orders, group gone", faultEnd.Sub(faultBegin)/orderEvery), fmt.Sprintf("%d orders, %s", found, fate))
	return err
}
