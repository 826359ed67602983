package broker

import (
	"context"
	"log/slog"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/mirror"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// mirrorService copies topics from other clusters, and serves their mirrors.
func (b *Broker) mirrorService() (service, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := mirror.New(mirror.Config{
		Node: b.config.Node, Cluster: b.Cluster(), Work: b.work, Wheel: b.wheel, Now: b.env.Now, Data: b.data, Net: b.net,
		Dial: b.mirrorDialer(ctx), Image: b.Image, Controller: b.coord.Controller, Barrier: b.barrier, Submit: b.submit,
		CallCoordinator: b.callCoordinator, Tiered: b.config.TierURL != "", StateChanged: b.mirrorChanged,
	})
	b.compactor.Hold = s.Held
	return service{
		calls: b.mirrorCalls(s),
		peer: map[wire.API]func(*wire.Call){
			wire.APIDescribeMirrors: handlePeer(func(req *wire.DescribeMirrorsRequest, reply func(wire.Message, error)) {
				s.DescribeLocal(req.Name, func(resp *wire.DescribeMirrorsResponse) { reply(resp, nil) })
			}),
			wire.APIOffsetCommit: handlePeer(func(req *wire.OffsetCommitRequest, reply func(wire.Message, error)) {
				b.groups.Commit(req.GroupMember, req.Offsets, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
			}),
		},
		routes:  []console.Route{{Path: "/api/mirrors", Page: "mirrors", Serve: s.ServePage}},
		health:  s.Health,
		metrics: s.WriteMetrics, changed: func(*coord.Image) { s.Refresh() }, drain: s.Close, close: cancel,
	}, nil
}

func (b *Broker) mirrorCalls(s *mirror.Service) map[wire.API]func(*wire.Call) {
	return map[wire.API]func(*wire.Call){
		wire.APIAlterMirror: handle(b, func(who *admission.Caller, req *wire.AlterMirrorRequest, reply func(wire.Message, error)) {
			if err := b.requireLevel2("mirrors"); err != nil {
				reply(nil, err)
				return
			}
			submit := func(cmd coord.Command, done func(coord.Result, error)) { b.submitAdmin(who, cmd, done) }
			s.Alter(req, submit, func(err error) { reply(&wire.AlterMirrorResponse{}, err) })
		}),
		wire.APIDescribeMirrors: handle(b, func(_ *admission.Caller, req *wire.DescribeMirrorsRequest, reply func(wire.Message, error)) {
			s.Describe(req.Name, func(resp *wire.DescribeMirrorsResponse, err error) { reply(resp, err) })
		}),
		wire.APIMirrorFetch: handle(b, s.ServeFetch),
		wire.APIMirrorHold: handle(b, func(_ *admission.Caller, req *wire.MirrorHoldRequest, reply func(wire.Message, error)) {
			s.ServeHold(req, func(err error) { reply(&wire.MirrorHoldResponse{}, err) })
		}),
	}
}

func (b *Broker) mirrorDialer(ctx context.Context) mirror.Dialer {
	if !b.env.Manual && b.env.Dial != nil {
		return mirror.NewDialer(ctx, b.env.Dial)
	}
	return func(addr string, _ wire.DialOptions, done func(peer.Conn, error)) {
		if b.env.Connect == nil {
			done(nil, wire.Errorf(wire.CodeUnsupported, "this broker has no dialer"))
			return
		}
		b.env.Connect(addr, func(conn PeerConn, err error) { done(conn, err) })
	}
}

// checkMirror refuses to give a mirrored topic partitions that have no source: a
// planned promotion would wait for them forever.
func (b *Broker) checkMirror(cmd coord.Command) error {
	switch c := cmd.(type) {
	case coord.As:
		return b.checkMirror(c.Command)
	case coord.AddPartitions:
		if t := b.Image().TopicByID(c.ID); t != nil && t.Config.Mirror == coord.MirrorTarget {
			return wire.Errorf(wire.CodeInvalidRequest, "topic %s is a mirror; add the partitions at its source", t.Name)
		}
	}
	return nil
}

// callCoordinator sends a request with an empty response to the coordinator of key.
func (b *Broker) callCoordinator(kind wire.CoordinatorKind, key string, req wire.Message, done func(error)) {
	b.findCoordinator(kind, key, func(node wire.NodeID, _ int32, err error) {
		if err != nil {
			done(err)
			return
		}
		b.net.Call(node, peer.Service, req, req.API().NewResponse(), done)
	})
}

func (b *Broker) mirrorChanged(name string, state wire.MirrorState, failure string) {
	switch state {
	case wire.MirrorFailed:
		b.event(EventMirrorFailed, slog.String("mirror", name), slog.String("err", failure))
	case wire.MirrorPromoted:
		b.event(EventMirrorPromoted, slog.String("mirror", name))
	}
}
