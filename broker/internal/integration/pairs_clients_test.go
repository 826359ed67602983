package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	pairKeys = 12
	// pendingFor makes delayed records and retries outlast the start of the disturbances.
	pendingFor = 6 * time.Second
	aborted    = -1 // the version of a record that no consumer may see
)

func pairOrder(key string, version int) client.Record {
	return client.Record{Topic: pairTopic, Key: []byte(key), Value: fmt.Appendf(nil, "%-700d", version)}
}

// A pairWriter is a plain or a transactional producer.
type pairWriter interface {
	Produce(context.Context, client.Record) (client.Ack, error)
	Schedule(context.Context, client.Record, time.Time) (client.DelayID, error)
}

// write produces a version of each key, and schedules records with keys of their own.
func (r *pairRun) write(w pairWriter, version int) {
	for k := range pairKeys {
		_, err := w.Produce(r.ctx, pairOrder(fmt.Sprint("key", k), version))
		r.ok(err)
	}
	for _, key := range r.delayedKeys(pairDelays, version) {
		_, err := w.Schedule(r.ctx, pairOrder(key, version), time.Now().Add(pendingFor))
		r.ok(err)
	}
	for _, key := range r.delayedKeys(pairDelayTopics, version) {
		record := pairOrder(key, version)
		record.Topic, record.Headers = pairDelayTopic, []wire.Header{{Key: []byte("delay"), Value: []byte(pendingFor.String())}}
		_, err := w.Produce(r.ctx, record)
		r.ok(err)
	}
}

// delayedKeys returns the keys that a version delays through a feature, if the run has it.
func (r *pairRun) delayedKeys(feature string, version int) (keys []string) {
	for k := 0; r.has(feature) && k < 3; k++ {
		keys = append(keys, fmt.Sprint(feature, version, k))
	}
	return keys
}

// produce writes a version. With transactions it first aborts another, and the version's
// own stays open until commit.
func (r *pairRun) produce(s *pairSite, version int) (commit func()) {
	if !r.has(pairTransactions) {
		p, err := s.users.NewProducer(client.ProducerOptions{})
		r.ok(err)
		r.write(p, version)
		return func() { r.ok(p.Close()) }
	}
	tx, err := s.users.NewTxnProducer(r.ctx, "writer", client.TxnOptions{})
	r.ok(err)
	r.ok(tx.Begin())
	r.write(tx, aborted)
	r.ok(errors.Join(tx.Abort(r.ctx), tx.Begin()))
	r.write(tx, version)
	return func() { r.ok(errors.Join(tx.Commit(r.ctx), tx.Close())) }
}

// consume runs the group until stop.
func (r *pairRun) consume(s *pairSite) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	ended := make(chan struct{})
	o := client.GroupOptions{Group: pairGroup, Topics: []string{pairTopic}, Consumer: client.ConsumerOptions{ReadCommitted: true}}
	if r.has(pairRacks) {
		o.Consumer.Rack = "2"
	}
	go func() {
		defer close(ended)
		var err error
		if r.has(pairHandlers) {
			policy := client.RetryPolicy{Mode: client.RetryOrdered, Delays: []time.Duration{pendingFor}}
			if r.has(pairDelays) || r.has(pairAddedPartitions) { // ordered retries must drain before a topic grows
				policy.Mode = client.RetryDelayed
			}
			err = s.users.Handle(ctx, client.HandlerOptions{GroupOptions: o, Retry: policy}, r.handle)
		} else {
			err = r.poll(ctx, s, o)
		}
		if !errors.Is(err, context.Canceled) {
			r.t.Errorf("the group stopped: %v", err)
		}
	}()
	stop = func() { cancel(); <-ended }
	r.t.Cleanup(stop)
	return stop
}

func (r *pairRun) poll(ctx context.Context, s *pairSite, o client.GroupOptions) error {
	g, err := s.users.NewGroupConsumer(o)
	if err != nil {
		return err
	}
	defer g.Close()
	for {
		messages, err := g.Poll(ctx)
		if err != nil {
			return err
		}
		for _, m := range messages {
			r.see(m.Key, m.Value)
		}
	}
}

// handle makes the first version of key0 a dead letter, and retries that of key1.
func (r *pairRun) handle(_ context.Context, d client.Delivery) error {
	switch first := strings.HasPrefix(string(d.Value), "0 ") && d.Redrives == 0; {
	case first && string(d.Key) == "key0":
		return client.Permanent(errors.New("rejected"))
	case first && string(d.Key) == "key1" && d.Attempt == 1:
		return errors.New("try again")
	}
	r.see(d.Key, d.Value)
	return nil
}

func (r *pairRun) see(key, value []byte) {
	var version int
	if _, err := fmt.Sscan(string(value), &version); err != nil || version == aborted {
		r.t.Errorf("the group got %s = %.10q", key, value)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen[string(key)] = append(r.seen[string(key)], version)
}
