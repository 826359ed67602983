package loadgen

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
)

// A Fleet is the members of one group, each with connections of its own.
type Fleet struct {
	c       *client.Client
	options client.GroupOptions
	receive func(*client.Message)
	Ctx     context.Context // ends with the first failure
	fail    context.CancelCauseFunc
	members sync.WaitGroup

	mu     sync.Mutex
	owners []*client.GroupConsumer // by partition; nil: none
}

// NewFleet returns a temporary group without members. Its members call receive concurrently.
func (t *Target) NewFleet(ctx context.Context, topic string, partitions int, receive func(*client.Message)) *Fleet {
	f := &Fleet{c: t.Client, receive: receive, owners: make([]*client.GroupConsumer, partitions)}
	f.options = client.GroupOptions{Group: fmt.Sprint("bench-", time.Now().UnixNano()), Temporary: true, Topics: []string{topic}, Range: client.Range{From: client.End()}}
	f.Ctx, f.fail = context.WithCancelCause(ctx)
	return f
}

func (f *Fleet) Close() {
	f.fail(nil)
	f.members.Wait()
}

// Add starts a member and returns the function that makes it leave.
func (f *Fleet) Add() (leave func()) {
	ctx, leave := context.WithCancel(f.Ctx)
	var g *client.GroupConsumer
	o := f.options
	o.OnAssigned = func(partitions []client.TopicPartition) { f.setOwner(partitions, g) }
	o.OnRevoked = func(partitions []client.TopicPartition) { f.setOwner(partitions, nil) }
	o.OnLost = func(partitions []client.TopicPartition) { f.fail(fmt.Errorf("a member lost %v", partitions[0])) }
	g, err := f.c.NewGroupConsumer(o)
	if err != nil {
		f.fail(err)
		return leave
	}
	f.members.Go(func() {
		defer g.Close()
		for ctx.Err() == nil {
			records, err := g.Poll(ctx)
			if err != nil && ctx.Err() == nil {
				f.fail(err)
			}
			for i := range records {
				f.receive(&records[i])
			}
		}
	})
	return leave
}

func (f *Fleet) setOwner(partitions []client.TopicPartition, g *client.GroupConsumer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range partitions {
		p := name.Partition
		if g != nil && f.owners[p] != nil {
			f.fail(fmt.Errorf("%s has two owners", name))
		}
		f.owners[p] = g
	}
}

// AwaitBalance waits until that many members read even shares of all partitions.
func (f *Fleet) AwaitBalance(members int) error {
	for began := time.Now(); !f.balanced(members) && f.Ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			f.fail(fmt.Errorf("%d members are not stable after 2 minutes", members))
		}
	}
	return context.Cause(f.Ctx)
}

func (f *Fleet) balanced(members int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.owners, nil) {
		return false
	}
	shares := map[*client.GroupConsumer]int{}
	for _, g := range f.owners {
		shares[g]++
	}
	for _, n := range shares {
		if extra := n - len(f.owners)/members; extra < 0 || extra > 1 {
			return false
		}
	}
	return len(shares) == members
}
