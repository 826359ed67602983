package client

import (
	"context"
	"unsafe"

	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// This file adapts the client's types to package sender. No conversion on the path of
// a record copies or allocates.

func newSender(c *Client, o ProducerOptions) *sender.Sender {
	config := sender.Config{
		Acks: o.Acks.wire(), NotIdempotent: o.NotIdempotent, TxnID: o.txnID, Codec: o.Codec,
		BatchBytes: o.BatchBytes, BufferBytes: o.BufferBytes, InFlight: o.InFlight,
		Linger: o.Linger, DeliveryTimeout: o.DeliveryTimeout,
		RequestTimeout: c.o.RequestTimeout, MetadataMaxAge: c.o.MetadataMaxAge, Backoff: c.back,
		Pool: frames, Partitioner: o.Partitioner,
		NewError: func(f sender.Failure) error { return (*DeliveryError)(&f) },
	}
	if c.observer.enabled() {
		config.Observe = func(r sender.Result) {
			s := Sample{Activity: ActivitySend, Topic: r.Topic, Partition: r.Partition, Records: r.Records, Bytes: r.Bytes, Duration: r.Took, Err: r.Err}
			if r.Final {
				s.Activity = ActivityProduce
			}
			c.observer.observe(s)
		}
	}
	return sender.New(c.ctx, config, senderCluster{c}, senderConns{newConns(c)})
}

func (r *Record) internal() *sender.Record { return (*sender.Record)(r) }

// internalRecords is safe because the pointer conversion compiles only for identical structs.
func internalRecords(rs []Record) []sender.Record {
	return unsafe.Slice(unsafe.SliceData(rs).internal(), len(rs))
}

type callback func(Ack, error)

func (f callback) Done(ack sender.Ack, err error) { f(Ack(ack), err) }

// internal keeps a nil function nil, so that the sender sees that a failure reaches no callback.
func (f callback) internal() sender.Callback {
	if f == nil {
		return nil
	}
	return f
}

type runCallback Outcome

func (f runCallback) Done(from, to int, ack sender.Ack, err error) { f(from, to, Ack(ack), err) }

func (f runCallback) internal() sender.RunCallback {
	if f == nil {
		return nil
	}
	return f
}

// senderCluster bounds each request by the client's RequestTimeout.
type senderCluster struct{ c *Client }

func (s senderCluster) Cached(name string) *sender.Metadata { return s.c.meta.cached(name).forSender() }
func (s senderCluster) Addr(n wire.NodeID) (string, bool)   { return s.c.meta.addr(n) }
func (s senderCluster) LastError() error                    { return s.c.causes.last() }

func (s senderCluster) Topic(ctx context.Context, name string) (*sender.Metadata, error) {
	ctx, cancel := s.c.bounded(ctx)
	defer cancel()
	t, err := s.c.meta.topic(ctx, name, true)
	return t.forSender(), err
}

func (s senderCluster) Poll(ctx context.Context, names []string) error {
	ctx, cancel := s.c.bounded(ctx)
	defer cancel()
	return s.c.meta.poll(ctx, names...)
}

func (s senderCluster) NewProducerID(ctx context.Context) (resp wire.InitProducerResponse, err error) {
	ctx, cancel := s.c.bounded(ctx)
	defer cancel()
	err = s.c.meta.ask(ctx, &wire.InitProducerRequest{}, &resp)
	return resp, err
}

func (t *topic) forSender() *sender.Metadata {
	if t == nil {
		return nil
	}
	m := &sender.Metadata{ID: t.id, Leaders: make([]sender.Leader, len(t.parts))}
	for i, p := range t.parts {
		m.Leaders[i] = sender.Leader{Node: p.leader, Epoch: p.epoch}
	}
	return m
}

type senderConns struct{ *conns }

func (s senderConns) Ready(addr string) *rpc.Conn  { return s.ready(addr) }
func (s senderConns) ClearBackoff(n wire.NodeID)   { s.clearBackoff(n) }
func (s senderConns) NoResponse(addr string) error { return s.c.meta.noResponse(addr) }
func (s senderConns) Drop(addr string)             { s.drop(addr) }
func (s senderConns) Close()                       { s.close() }

func (s senderConns) Get(ctx context.Context, addr string) (*rpc.Conn, error) {
	return s.get(ctx, addr)
}
